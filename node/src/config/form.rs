//! Values that have a form of their own, most of them Redis'.
//!
//! For: limits of output buffers, events of keys, percentiles, shares of memory, levels of the log.
//! Not here: numbers, times, words and the like (`value`).

use std::fmt;
use std::time::Duration;

use korum_protocol::limits::BULK_BYTES_MAX;
use tracing_subscriber::EnvFilter;

use super::allowed::Allowed;
use super::value::{Show, memory};
use crate::net::outbox::Limits;

/// What may wait for a client until it is closed, by Redis' classes of clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OutputLimits([Limits; 3]);

const CLASSES: [&str; 3] = ["normal", "slave", "pubsub"];

impl OutputLimits {
    /// Replies to what the client itself has asked.
    #[must_use]
    pub fn replies(&self) -> Limits {
        self.0[0]
    }

    /// What others have to say to it.
    #[must_use]
    pub fn messages(&self) -> Limits {
        self.0[2]
    }
}

impl Default for OutputLimits {
    fn default() -> Self {
        // Twice the longest value, so that one reply of any value always fits.
        let replies = Limits { hard: 2 * BULK_BYTES_MAX, ..Limits::default() };
        let messages = Limits { hard: 32 << 20, soft: 8 << 20, patience: Duration::from_secs(60) };
        Self([replies, Limits::default(), messages])
    }
}

impl fmt::Display for OutputLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (class, limits)) in CLASSES.iter().zip(&self.0).enumerate() {
            let blank = if at == 0 { "" } else { " " };
            write!(f, "{blank}{class} {} {} {}", limits.hard, limits.soft, limits.patience.as_secs())?;
        }
        Ok(())
    }
}

impl Show for OutputLimits {
    fn show(&self) -> Option<toml::Value> {
        Some(toml::Value::String(self.to_string()))
    }
}

/// `class hard soft seconds`, several times, the last one of a class counts; or the hard limit of replies alone.
pub fn output_limits(text: &str) -> Result<OutputLimits, Allowed> {
    const EXPECTED: &str = "`class hard soft seconds` of normal, replica, pubsub; or bytes";
    let refused = |why| Err(Allowed::As(EXPECTED, why));
    let mut limits = OutputLimits::default();
    if let Some(hard) = memory(text) {
        limits.0[0].hard = hard as usize;
        return Ok(limits);
    }
    let words: Vec<&str> = text.split_ascii_whitespace().collect();
    if words.is_empty() || !words.len().is_multiple_of(4) {
        return refused("Wrong number of arguments in buffer limit configuration.");
    }
    for group in words.chunks_exact(4) {
        let class = if group[0].eq_ignore_ascii_case("replica") { "slave" } else { group[0] };
        let Some(at) = CLASSES.iter().position(|known| known.eq_ignore_ascii_case(class)) else {
            return refused("Invalid client class specified in buffer limit configuration.");
        };
        let (Some(hard), Some(soft), Ok(seconds)) =
            (memory(group[1]), memory(group[2]), group[3].parse::<u32>())
        else {
            return refused("Error in hard, soft or soft_seconds setting in buffer limit configuration.");
        };
        let patience = Duration::from_secs(seconds.into());
        limits.0[at] = Limits { hard: hard as usize, soft: soft as usize, patience };
    }
    Ok(limits)
}

/// So many bytes, or a part of `maxmemory`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Share {
    /// So many; 0 sets no limit.
    Bytes(u64),
    /// So many hundredths of `maxmemory`; without that, no limit.
    Percent(u8),
}

impl Show for Share {
    fn show(&self) -> Option<toml::Value> {
        match self {
            Share::Bytes(bytes) => bytes.show(),
            Share::Percent(percent) => Some(toml::Value::String(format!("{percent}%"))),
        }
    }
}

/// Bytes, or a percentage.
pub fn share(text: &str) -> Result<Share, Allowed> {
    let percent = text.strip_suffix('%').and_then(|number| number.parse().ok());
    let share = match percent {
        Some(percent @ 1..=100) => Some(Share::Percent(percent)),
        Some(_) => None,
        None => memory(text).map(Share::Bytes),
    };
    share.ok_or(Allowed::As(
        "bytes, or a percentage of maxmemory",
        "argument must be a memory or percent value",
    ))
}

/// Flags of keyspace events, in the order in which Redis shows them.
pub fn events(text: &str) -> Result<String, Allowed> {
    const ALL: &str = "g$lshzxetd";
    const REST: &str = "nKEm";
    let legal = |flag: char| flag == 'A' || ALL.contains(flag) || REST.contains(flag);
    if !text.chars().all(legal) {
        return Err(Allowed::As(
            "letters out of Ag$lshzxeKEtmdn, or nothing",
            "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.",
        ));
    }
    let is_set = |flag: &char| text.contains(*flag);
    let mut shown: String = if text.contains('A') || ALL.chars().all(|flag| text.contains(flag)) {
        "A".to_owned()
    } else {
        ALL.chars().filter(is_set).collect()
    };
    shown.extend(REST.chars().filter(is_set));
    Ok(shown)
}

/// Numbers from 0 to 100, or none.
pub fn percentiles(text: &str) -> Result<String, Allowed> {
    const EXPECTED: &str = "numbers from 0 to 100 with blanks between them";
    let numbers: Option<Vec<f64>> = text.split_ascii_whitespace().map(|word| word.parse().ok()).collect();
    let Some(numbers) = numbers else {
        return Err(Allowed::As(EXPECTED, "Invalid latency-tracking-info-percentiles parameters"));
    };
    if numbers.iter().any(|number| !(0.0..=100.0).contains(number)) {
        return Err(Allowed::As(
            EXPECTED,
            "latency-tracking-info-percentiles parameters should sit between [0.0,100.0]",
        ));
    }
    Ok(numbers.iter().map(f64::to_string).collect::<Vec<_>>().join(" "))
}

/// A level of the log, in our words or Redis', or filters.
pub fn level(text: &str) -> Result<String, Allowed> {
    let level = match text.to_ascii_lowercase().as_str() {
        "notice" => "info",
        "verbose" => "debug",
        "warning" => "warn",
        _ => text,
    };
    // tracing-subscriber 0.3.23 panics at a letter of several bytes in a filter that begins with a space.
    let is_known = ["error", "warn", "info", "debug", "trace"].contains(&level)
        || level.contains('=') && level.is_ascii() && EnvFilter::try_new(level).is_ok();
    is_known.then(|| level.to_owned()).ok_or_else(|| {
        "error, warn, info, debug, trace, or filters such as korum_node=debug".to_owned().into()
    })
}
