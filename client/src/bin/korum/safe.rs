//! `korum safe-to-stop NODE…`: may these be stopped now?
//!
//! For: the layout. The answer is that of a node which knows the voters and the present map (`KORUM SAFE-TO-STOP`).

use serde_json::json;

use crate::answer::Answer;
use crate::args::Access;
use crate::cluster::Cluster;
use crate::failure::Failure;
use crate::paper::{Cell, Paint, Paper};

/// Asks and answers.
///
/// # Errors
/// When no node answers, or one of the nodes is not known.
pub async fn run(access: &Access, nodes: &[String], paper: Paper) -> Result<Answer, Failure> {
    let mut cluster = Cluster::open(access).await?;
    let mut words = vec!["KORUM".to_owned(), "SAFE-TO-STOP".to_owned()];
    for node in nodes {
        words.push(cluster.find(node)?.to_string());
    }
    let told = cluster.door.text(&words).await?;
    Ok(answer(&told, paper))
}

/// `told`: a line that begins with `yes:` or `no:`, and a line for each reason.
fn answer(told: &str, paper: Paper) -> Answer {
    let mut lines = told.lines().map(str::trim);
    let (word, verdict) =
        lines.next().and_then(|line| line.split_once(": ")).unwrap_or(("no", "nobody can tell"));
    let is_safe = word == "yes";
    let reasons: Vec<&str> = lines.collect();
    let paint = if is_safe { Paint::Good } else { Paint::Bad };
    let facts = std::iter::once((word, Cell::from(verdict).painted(paint)));
    let text = paper.facts(facts.chain(reasons.iter().map(|&reason| ("because", Cell::from(reason)))));
    Answer::yes_if(is_safe, text, json!({"safe": is_safe, "verdict": verdict, "reasons": reasons}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_see_it_in_the_exit_code() {
        let yes = answer("yes: aa may be stopped; nothing is lost\n", Paper::plain(80));
        assert_eq!((yes.exit_code, yes.text.as_str()), (0, "yes  aa may be stopped; nothing is lost\n"));
        let no =
            answer("no: aa must keep running for now\n  7 partitions have no other copy\n", Paper::plain(80));
        assert_eq!(no.exit_code, 1);
        assert_eq!(
            no.text,
            "no       aa must keep running for now\nbecause  7 partitions have no other copy\n"
        );
        assert_eq!(no.json["reasons"], json!(["7 partitions have no other copy"]));
    }
}
