//! The files of a backup, read record by record.
//!
//! For: what is in them, and whether they are whole.
//! Not here: what becomes of it (`restore`).

use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use korum_protocol::records::{RecordError, RecordReader};
use tokio::task::block_in_place;

use super::entries::{self, Entry};
use super::progress::Progress;
use super::{ENTRIES, FUNCTIONS, Summary, of_file};
use crate::failure::Failure;

/// What a record holds.
pub enum Record {
    /// Keys.
    Entries(Vec<Entry>),
    /// Libraries, as `FUNCTION DUMP` writes them.
    Functions(Vec<u8>),
}

/// A file that is being read.
pub struct Reading {
    path: PathBuf,
    records: RecordReader<BufReader<File>>,
}

impl Reading {
    /// Opens it.
    ///
    /// # Errors
    /// When it cannot be read, or is something else.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        let file = File::open(path).map_err(of_file(path))?;
        let records = RecordReader::begin(BufReader::new(file)).map_err(|error| damage(path, &error))?;
        Ok(Self { path: path.to_owned(), records })
    }

    /// The next record; `None` at the end of a whole file.
    ///
    /// # Errors
    /// When the file is damaged, or cannot be read on.
    pub fn next(&mut self) -> Result<Option<Record>, Failure> {
        let damaged = |error| damage(&self.path, &error);
        let record = match self.records.read().map_err(damaged)? {
            None => return Ok(None),
            Some((ENTRIES, body)) => entries::decode(Bytes::from(body)).map(Record::Entries),
            Some((FUNCTIONS, body)) => Some(Record::Functions(body)),
            Some(_) => None,
        };
        record.map(Some).ok_or_else(|| damaged(RecordError::Foreign))
    }
}

fn damage(path: &Path, error: &RecordError) -> Failure {
    Failure::File(format!("{}: {error}", path.display()))
}

/// Reads all files, so that damage is found before anything is written. Returns the highest database in them.
///
/// # Errors
/// When one is missing or damaged, or has not as many keys as the summary says.
pub fn check(directory: &Path, summary: &Summary, progress: &Progress) -> Result<u8, Failure> {
    let mut highest = 0;
    for (name, wanted) in &summary.files {
        let path = directory.join(name);
        let (mut reading, mut found) = (Reading::open(&path)?, 0);
        while let Some(record) = block_in_place(|| reading.next())? {
            if let Record::Entries(entries) = record {
                highest = entries.iter().map(|entry| entry.database).fold(highest, u8::max);
                found += entries.len() as u64;
                progress.step(entries.len() as u64, entries.iter().map(Entry::bytes).sum());
            }
        }
        if found != *wanted {
            let text = format!("{} should have {wanted} keys, and {found} are there", path.display());
            return Err(Failure::File(text));
        }
    }
    Ok(highest)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use korum_protocol::records::RecordWriter;

    use super::*;

    #[test]
    fn a_backup_is_whole_or_damaged() {
        let directory = std::env::temp_dir().join(format!("korum-backup-{}", std::process::id()));
        fs::create_dir_all(&directory).expect("a directory");
        let path = directory.join("keys-0.korum");
        let mut record = Vec::new();
        let entry = Entry { database: 9, deadline_ms: 0, name: "n".into(), payload: "p".into() };
        entry.encode(&mut record);
        let mut records = RecordWriter::begin(Vec::new()).expect("memory");
        records.write(ENTRIES, &[&record]).expect("memory");
        records.write(ENTRIES, &[&record]).expect("memory");
        let whole = records.end().expect("memory");
        let outcome = |bytes: &[u8], keys: u64| {
            fs::write(&path, bytes).expect("a file");
            let files = vec![("keys-0.korum".to_owned(), keys)];
            let summary = Summary { files, began: 0, ended: 0, keys, bytes: 0, blurred: 0 };
            check(&directory, &summary, &Progress::default()).map_err(|failure| failure.exit_code())
        };
        assert_eq!(outcome(&whole, 2), Ok(9));
        assert_eq!(outcome(&whole, 3), Err(6), "a key is missing");
        assert_eq!(outcome(&whole[..whole.len() - 1], 2), Err(6), "cut off");
        let mut flipped = whole;
        *flipped.last_mut().expect("bytes") ^= 1;
        assert_eq!(outcome(&flipped, 2), Err(6), "damaged at the very end");
        fs::remove_dir_all(&directory).expect("our own directory");
    }
}
