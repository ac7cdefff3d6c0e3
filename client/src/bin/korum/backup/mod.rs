//! `korum backup` and `korum restore`: all keys of a cluster, to files and back, into a cluster of any size.
//!
//! For: what a backup is made of, and what both ways share.
//! Next: `entries` is what a record holds, `partition` puts the pieces of one together, `reading` finds damage, `save` and
//! `restore` do the work.
//!
//! A backup is a directory: files of checked records (`korum_protocol::records`), and `backup.json`, which is written
//! last; without it a backup is not finished. Values stand there as `DUMP` writes them, so they do not depend on how a
//! cluster is divided, nor on the release that wrote them.
//! Each partition is as of one moment, all of them together are not. Users, passwords and settings are not in it.

mod entries;
mod partition;
mod progress;
mod reading;
pub mod restore;
pub mod save;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};

use crate::failure::Failure;

/// What is written last, and read first.
const SUMMARY: &str = "backup.json";
/// The format of the directory.
const FORMAT: u32 = 1;
/// Record: entries (`entries`).
const ENTRIES: u8 = 1;
/// Record: the libraries of functions, as `FUNCTION DUMP` writes them.
const FUNCTIONS: u8 = 2;
/// Requests, and files, at a time.
const AT_A_TIME: usize = 4;
/// How often something is tried that fails in passing: a failover takes a second.
const TRIES: u32 = 20;
/// Pause between two tries.
const PAUSE: Duration = Duration::from_millis(500);

/// What `backup.json` says.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Summary {
    /// Names of the files, each with its number of keys.
    files: Vec<(String, u64)>,
    /// When it was begun and ended, Unix seconds.
    began: u64,
    ended: u64,
    keys: u64,
    bytes: u64,
    /// Partitions that changed too fast to be as of one moment.
    blurred: u64,
}

impl Summary {
    fn to_json(&self) -> Value {
        let Self { files, began, ended, keys, bytes, blurred } = self;
        let files: Vec<Value> =
            files.iter().map(|(name, keys)| json!({"name": name, "keys": keys})).collect();
        json!({
            "format": FORMAT, "began": began, "ended": ended, "keys": keys, "bytes": bytes, "blurred": blurred,
            "files": files,
        })
    }

    /// What was written by [`Self::to_json`]; else what is wrong with it.
    fn of_json(json: &Value) -> Result<Self, String> {
        if json["format"] != FORMAT {
            return Err(format!("it has format {}; use the `korum` that wrote it", json["format"]));
        }
        let number = |json: &Value, name: &str| {
            json[name].as_u64().ok_or_else(|| format!("it has no number '{name}'"))
        };
        let file = |file: &Value| -> Result<(String, u64), String> {
            // It is in this directory, whatever is said.
            let name = file["name"]
                .as_str()
                .filter(|name| Path::new(name).file_name().is_some_and(|it| it == *name));
            Ok((name.ok_or("it names a file elsewhere")?.to_owned(), number(file, "keys")?))
        };
        Ok(Self {
            files: json["files"].as_array().into_iter().flatten().map(file).collect::<Result<_, _>>()?,
            began: number(json, "began")?,
            ended: number(json, "ended")?,
            keys: number(json, "keys")?,
            bytes: number(json, "bytes")?,
            blurred: number(json, "blurred")?,
        })
    }
}

/// The failure that an error of a file here stands for.
fn of_file(path: &Path) -> impl Fn(std::io::Error) -> Failure + use<> {
    let path = PathBuf::from(path);
    move |error| Failure::File(format!("{}: {error}", path.display()))
}

/// May it succeed when it is tried again?
fn is_passing(failure: &Failure) -> bool {
    matches!(failure, Failure::Unavailable(_) | Failure::Unknown(_))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_reads_back_and_names_no_file_elsewhere() {
        let files = vec![("keys-0.korum".to_owned(), 7)];
        let summary = Summary { files, began: 1, ended: 2, keys: 7, bytes: 99, blurred: 0 };
        assert_eq!(Summary::of_json(&summary.to_json()), Ok(summary.clone()));
        for name in ["../keys", "/etc/passwd", "a/b", "", ".."] {
            let files = vec![(name.to_owned(), 7)];
            let text = Summary::of_json(&Summary { files, ..summary.clone() }.to_json()).unwrap_err();
            assert_eq!(text, "it names a file elsewhere");
        }
        assert!(Summary::of_json(&json!({"format": 2})).unwrap_err().contains("format 2"));
        assert!(Summary::of_json(&json!({"format": FORMAT})).is_err());
    }
}
