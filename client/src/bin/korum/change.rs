//! What changes the cluster: drain, forget, weight, replication, compact, and settings that move data.
//!
//! For: one way for all: the plan is shown, somebody agrees, the node that answers is told, and who likes waits.
//! Not here: the plan (`plan`), nodes that join first (`newcomer`), settings of single nodes (`set`).

use std::io::{self, BufRead, IsTerminal, Write};

use clap::Args;
use korum_protocol::id::NodeId;
use korum_protocol::map::forecast::Question;
use korum_protocol::map::{MapChange, View};
use serde_json::json;

use crate::answer::{Answer, Reader, say};
use crate::args::Access;
use crate::cluster::{Cluster, short};
use crate::failure::{EXIT_NO, Failure};
use crate::plan::{Loads, Plan};
use crate::watch;

/// Who agrees to a change, and who waits for it.
#[derive(Args, Clone, Copy, Debug)]
pub struct Consent {
    /// Do it without asking; needed where there is no terminal.
    #[arg(short, long)]
    pub yes: bool,
    /// Return only when everything has moved.
    #[arg(short, long)]
    pub wait: bool,
}

/// One change, ready to be shown and sent.
pub struct Order {
    /// What will happen, as a question to the map.
    pub question: Question,
    /// The command that does it; empty if the cluster begins by itself.
    pub words: Vec<String>,
    /// What is said when it is done.
    pub done: String,
    /// The node whose leaving ends it; for all others it ends when nothing moves.
    pub leaves: Option<NodeId>,
}

fn order(change: MapChange, words: &[&str], done: String) -> Order {
    let words = words.iter().map(|&word| word.to_owned()).collect();
    Order { question: Question::Change(vec![change]), words, done, leaves: None }
}

/// `korum drain NODE`
pub fn drain(cluster: &Cluster, name: &str) -> Result<Order, Failure> {
    let node = cluster.find(name)?;
    let id = node.to_string();
    let done = format!(
        "{} is leaving: it serves until others have its copies, then it is forgotten and its process ends.",
        short(&id)
    );
    Ok(Order { leaves: Some(node), ..order(MapChange::Drain { node }, &["KORUM", "DRAIN", &id], done) })
}

/// `korum forget NODE`
pub fn forget(cluster: &Cluster, name: &str) -> Result<Order, Failure> {
    let node = cluster.find(name)?;
    let id = node.to_string();
    let done = format!("{} is forgotten; its id cannot come back.", short(&id));
    Ok(order(MapChange::Forget { node }, &["KORUM", "FORGET", &id], done))
}

/// `korum weight NODE WEIGHT`
pub fn weight(cluster: &Cluster, name: &str, weight: u8) -> Result<Order, Failure> {
    let node = cluster.find(name)?;
    let id = node.to_string();
    let done = format!("{} has weight {weight} now.", short(&id));
    let words = ["KORUM", "WEIGHT", &id, &weight.to_string()];
    Ok(order(MapChange::SetWeight { node, weight }, &words, done))
}

/// `korum replication COPIES`
pub fn replication(copies: u8) -> Order {
    let words = ["KORUM", "REPLICATION", &copies.to_string()];
    let done = format!("The cluster keeps {copies} copies of everything from now on.");
    order(MapChange::SetReplication { replication: copies }, &words, done)
}

/// `korum compact`
pub fn compact() -> Order {
    order(MapChange::Compact, &["KORUM", "COMPACT"], "The index space has no holes any more.".to_owned())
}

/// `korum set` of what holds for the whole cluster.
pub fn setting(name: &str, value: &str) -> Order {
    let change = MapChange::Set { name: name.to_owned(), value: Some(value.to_owned()) };
    order(change, &["KORUM", "SET", name, value], format!("{name} is {value} now, on all nodes."))
}

/// `korum replace NODE BY`, both members.
pub fn replace(cluster: &Cluster, name: &str, by: NodeId) -> Result<Order, Failure> {
    let node = cluster.find(name)?;
    let (id, other) = (node.to_string(), by.to_string());
    let done = format!("{} takes the place of {}, which then leaves.", short(&other), short(&id));
    let words = ["KORUM", "REPLACE", &id, &other];
    Ok(Order { leaves: Some(node), ..order(MapChange::Replace { node, by }, &words, done) })
}

/// Finds the cluster, and carries out what is to be done with it.
///
/// # Errors
/// As `carry_out`, and when no node answers or one is not known.
pub async fn run(
    access: &Access,
    order: impl FnOnce(&Cluster) -> Result<Order, Failure>,
    consent: Consent,
    reader: Reader,
) -> Result<Answer, Failure> {
    let mut cluster = Cluster::open(access).await?;
    let order = order(&cluster)?;
    carry_out(&mut cluster, &order, consent, reader).await
}

/// Shows what a change does, asks, does it, and waits if that is wanted.
///
/// # Errors
/// When the change is not possible, nobody can be asked, or the cluster does not do it.
pub async fn carry_out(
    cluster: &mut Cluster,
    order: &Order,
    consent: Consent,
    reader: Reader,
) -> Result<Answer, Failure> {
    let plan = plan(cluster, &order.question).await?;
    if !agreed(&plan, consent, reader)? {
        return Ok(declined());
    }
    perform(cluster, order, &plan, consent, reader).await
}

/// Does it, and waits if that is wanted.
///
/// # Errors
/// When the cluster does not do it, or cannot be watched any more.
pub async fn perform(
    cluster: &mut Cluster,
    order: &Order,
    plan: &Plan,
    consent: Consent,
    reader: Reader,
) -> Result<Answer, Failure> {
    if !order.words.is_empty() {
        cluster.door.call(&order.words).await?;
    }
    let mut text = reader.paper.prose(&order.done);
    if consent.wait {
        let leaves = order.leaves;
        let is_done = |view: &View| match leaves {
            Some(node) => !view.map.nodes.contains_key(&node) && watch::is_settled(view),
            None => watch::is_settled(view),
        };
        watch::until(cluster, reader, is_done).await?;
        text += "Everything is in its place.\n";
    } else if plan.copies() > 0 {
        text += "`korum watch` shows how far it is.\n";
    }
    Ok(Answer::yes(text, json!({"done": true, "waited": consent.wait, "plan": plan.json()})))
}

/// The plan of a question.
///
/// # Errors
/// When the map refuses the change.
pub async fn plan(cluster: &Cluster, question: &Question) -> Result<Plan, Failure> {
    let loads = Loads::ask(cluster).await;
    Plan::new(&cluster.view, loads, question).map_err(|refusal| Failure::Refused(refusal.to_string()))
}

/// The answer when somebody did not agree.
pub fn declined() -> Answer {
    Answer { text: "Nothing was changed.\n".into(), json: json!({"done": false}), exit_code: EXIT_NO }
}

/// Asks whoever sits there.
///
/// # Errors
/// When nobody does.
pub fn agreed(plan: &Plan, consent: Consent, reader: Reader) -> Result<bool, Failure> {
    if consent.yes {
        // Before the change, since waiting for it may never end.
        for risk in plan.risks() {
            let _ = writeln!(io::stderr(), "korum: warning: {risk}");
        }
        return Ok(true);
    }
    if reader.wants_json || !io::stdin().is_terminal() {
        return Err(Failure::Usage(
            "this changes the cluster, and nobody can be asked here: look at it with `korum plan`, then add --yes"
                .to_owned(),
        ));
    }
    say(format!("{}\nDo it? [y/N] ", plan.text(reader.paper)));
    let mut line = String::new();
    let _ = io::stdin().lock().read_line(&mut line);
    Ok(matches!(line.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_say_the_same_to_map_and_node() {
        let order = replication(3);
        assert_eq!(order.words, ["KORUM", "REPLICATION", "3"]);
        assert_eq!(order.question, Question::Change(vec![MapChange::SetReplication { replication: 3 }]));
        assert_eq!(setting("loss-policy", "refuse").words, ["KORUM", "SET", "loss-policy", "refuse"]);
    }

    #[test]
    fn nobody_is_asked_in_a_script() {
        let view = crate::testing::cluster(3, 64);
        let plan = Plan::new(&view, Loads::default(), &Question::Change(Vec::new())).unwrap();
        let reader = Reader { wants_json: true, paper: crate::paper::Paper::plain(80), is_terminal: false };
        let ask = |yes| agreed(&plan, Consent { yes, wait: false }, reader);
        assert_eq!(ask(true), Ok(true));
        assert!(ask(false).unwrap_err().to_string().ends_with("add --yes"));
    }
}
