//! What the system knows of this process.
//!
//! For: memory and processor time in `INFO`.
//! Not here: what a node counts itself (`stats`).

use std::fs::File;
use std::io::Read;
use std::sync::LazyLock;

use crate::env::processors::TICK;

/// Release of the kernel.
pub static KERNEL: LazyLock<String> = LazyLock::new(|| read("/proc/sys/kernel/osrelease").trim().to_owned());

static SYSTEM_BYTES: LazyLock<u64> = LazyLock::new(|| kilobytes(&read("/proc/meminfo"), "MemTotal:"));

/// So much of a file is read, with one call: `status` has 1.5 KB, and the groups of its user.
const TEXT_BYTES: usize = 16 << 10;

/// Figures of one moment; zero where the system does not tell.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProcessFigures {
    /// Resident memory, bytes.
    pub resident_bytes: u64,
    /// Most resident memory so far, bytes.
    pub resident_peak_bytes: u64,
    /// Memory of the machine, bytes.
    pub system_bytes: u64,
    /// Processor time in user code, seconds.
    pub user_seconds: f64,
    /// Processor time in the kernel, seconds.
    pub system_seconds: f64,
}

/// Asks the system. Reads files in `/proc`, so not for every request.
#[must_use]
pub fn figures() -> ProcessFigures {
    let status = read("/proc/self/status");
    let (user_seconds, system_seconds) = processor_seconds(&read("/proc/self/stat")).unwrap_or_default();
    ProcessFigures {
        resident_bytes: kilobytes(&status, "VmRSS:"),
        resident_peak_bytes: kilobytes(&status, "VmHWM:"),
        system_bytes: *SYSTEM_BYTES,
        user_seconds,
        system_seconds,
    }
}

/// Resident memory, bytes; nothing in a simulation, whose nodes share a process.
#[must_use]
pub fn resident_bytes() -> u64 {
    if cfg!(feature = "sim") {
        return 0;
    }
    // A few microseconds: `status` has the same figure, among fifty others.
    let pages = read("/proc/self/statm");
    let resident = pages.split(' ').nth(1).and_then(|number| number.parse::<u64>().ok());
    resident.unwrap_or(0) * rustix::param::page_size() as u64
}

fn read(path: &str) -> String {
    let mut text = [0; TEXT_BYTES];
    let length = File::open(path).and_then(|mut file| file.read(&mut text)).unwrap_or(0);
    String::from_utf8_lossy(&text[..length]).into_owned()
}

/// The number behind a name, in bytes; the kernel writes `kB` and means 1024.
fn kilobytes(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let number = line
        .and_then(|line| line.split_ascii_whitespace().next())
        .and_then(|number| number.parse::<u64>().ok());
    number.unwrap_or(0) * 1024
}

/// User and system time of `/proc/self/stat`. The process' name may hold blanks and parentheses, so the
/// fields are counted from the last one.
fn processor_seconds(stat: &str) -> Option<(f64, f64)> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_ascii_whitespace().skip(11);
    let mut next = || Some(TICK.mul_f64(fields.next()?.parse::<u64>().ok()? as f64).as_secs_f64());
    Some((next()?, next()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_has_memory() {
        let figures = figures();
        assert!(
            figures.resident_bytes > 1 << 20 && figures.system_bytes > figures.resident_bytes,
            "{figures:?}"
        );
        assert!(!KERNEL.is_empty());
    }

    #[test]
    fn processor_time_is_found_behind_any_name() {
        let stat = "1 (a) b) R 1 2 3 0 -1 4194304 101 0 0 0 250 50 0 0 20 0";
        assert_eq!(processor_seconds(stat), Some((2.5, 0.5)));
        assert_eq!(processor_seconds("nonsense"), None);
    }
}
