//! `korum watch`: the status, live, and how far moves are.
//!
//! For: bars for each node that is to receive copies: partitions, bytes, rate, time left.
//! Not here: what has to be copied (`korum_protocol::map::forecast`), the status (`status`).

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use korum_protocol::id::NodeId;
use korum_protocol::map::View;
use korum_protocol::map::forecast::{Question, forecast};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::answer::{Answer, Reader, say};
use crate::args::Access;
use crate::cluster::{Cluster, address, short};
use crate::failure::Failure;
use crate::paper::{Cell, Column, Paint, Paper, Table, bar};
use crate::plan::Loads;
use crate::status;
use crate::units::{bytes, count, duration, percent};

/// Width of a bar, characters.
const BAR: usize = 12;
/// Weight of the last interval in the rate that is shown.
const FRESH: f64 = 0.3;

/// How it is watched.
#[derive(Args, Clone, Copy, Debug)]
pub struct Options {
    /// Seconds from one look to the next.
    #[arg(short, long, default_value_t = 1.0, value_parser = interval)]
    interval: f64,
    /// End when nothing moves any more.
    #[arg(long)]
    until_settled: bool,
}

fn interval(text: &str) -> Result<f64, String> {
    let seconds = text.parse().ok().filter(|seconds| (0.1..=3600.0).contains(seconds));
    seconds.ok_or_else(|| "seconds, from 0.1 to 3600".to_owned())
}

/// Is every partition where it should be, as far as nodes are up?
pub fn is_settled(view: &View) -> bool {
    let is_up = |id: &NodeId| view.map.is_up(*id);
    view.table.rows.iter().all(|row| {
        row.replica_set.iter().filter(|id| is_up(id)).all(|id| row.holders.contains(id))
            && row.holders.iter().all(|id| row.replica_set.contains(id))
    })
}

/// What one node has still to receive.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
struct Left {
    partitions: usize,
    bytes: u64,
}

/// How far the copies to one node are.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
struct Target {
    /// The most that was left since anything has moved.
    all: Left,
    left: Left,
    /// Bytes per second.
    rate: f64,
}

/// How far everything is.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Progress {
    targets: BTreeMap<NodeId, Target>,
}

impl Progress {
    /// Looks at what is left, `seconds` after the last look.
    pub fn look(&mut self, view: &View, loads: &Loads, seconds: f64) {
        let mut left: BTreeMap<NodeId, Left> = BTreeMap::new();
        // A question that changes nothing tells what has to be copied anyway.
        let told = forecast(view, &Question::Change(Vec::new()));
        for copying in told.map(|told| told.copies).unwrap_or_default() {
            let left = left.entry(copying.to).or_default();
            left.partitions += 1;
            left.bytes += loads.of(copying.partition);
        }
        if left.is_empty()
            && !self.targets.is_empty()
            && self.targets.values().all(|it| it.left.partitions == 0)
        {
            self.targets.clear();
        }
        left.keys().for_each(|&id| _ = self.targets.entry(id).or_default());
        for (id, target) in &mut self.targets {
            let now = left.get(id).copied().unwrap_or_default();
            let sent = target.left.bytes.saturating_sub(now.bytes) as f64;
            if seconds > 0.0 {
                let rate = sent / seconds;
                target.rate =
                    if target.rate == 0.0 { rate } else { FRESH * rate + (1.0 - FRESH) * target.rate };
            }
            if now.partitions > target.all.partitions {
                target.all = now;
            }
            target.left = now;
        }
    }

    /// A bar for each node.
    pub fn text(&self, view: &View, paper: Paper) -> String {
        if self.targets.is_empty() {
            return String::new();
        }
        let mut table = Table::new([
            Column::left("copies to"),
            Column::left(""),
            Column::right("done"),
            Column::right("left"),
            Column::right("bytes"),
            Column::right("rate").spare(1),
            Column::right("time"),
        ]);
        for (id, target) in &self.targets {
            let (all, left) = (target.all, target.left);
            let share = 1.0 - left.partitions as f64 / all.partitions.max(1) as f64;
            let time = match left.partitions {
                0 => "done".to_owned(),
                _ if target.rate > 0.0 => duration(left.bytes as f64 / target.rate),
                _ => String::new(),
            };
            table.row([
                Cell::from(view.map.nodes.get(id).map_or_else(|| short(&id.to_string()).to_owned(), address)),
                Cell::from(bar(share, BAR)).painted(Paint::Good),
                percent(share, 1.0).into(),
                count(left.partitions).into(),
                bytes(left.bytes).into(),
                format!("{}/s", bytes(target.rate as u64)).into(),
                time.into(),
            ]);
        }
        format!("\n{}", table.text(paper))
    }

    fn json(&self) -> Value {
        let targets = self.targets.iter().map(|(id, target)| {
            json!({"to": id.to_string(), "partitions": target.all.partitions, "partitions_left": target.left.partitions,
                   "bytes_left": target.left.bytes, "bytes_per_second": target.rate as u64})
        });
        targets.collect()
    }
}

/// A part of the screen that is written again and again.
#[derive(Default)]
struct Screen {
    lines: usize,
}

impl Screen {
    /// Puts a text in the place of the last one; as many lines as there is room for.
    fn show(&mut self, text: &str) {
        let rows = terminal_size::terminal_size().map_or(24, |(_, rows)| usize::from(rows.0)).max(2) - 1;
        let shown: Vec<&str> = text.lines().take(rows).collect();
        let back = if self.lines > 0 { format!("\x1b[{}A\r", self.lines) } else { String::new() };
        let lines = shown.iter().map(|line| format!("{line}\x1b[K\n"));
        // Without wrapping: a line that is too long would make two, and the next text begin too low.
        say(format!("\x1b[?7l{back}{}\x1b[J\x1b[?7h", lines.collect::<String>()));
        self.lines = shown.len();
    }
}

/// Watches until it is stopped, or nothing moves.
///
/// # Errors
/// When no node answers in the beginning, or for as long as an answer may take.
pub async fn run(access: &Access, options: Options, reader: Reader) -> Result<Answer, Failure> {
    let mut cluster = Cluster::open(access).await?;
    let (mut progress, mut screen) = (Progress::default(), Screen::default());
    let mut last = Instant::now();
    let mut said = String::new();
    loop {
        let loads = Loads::ask(&cluster).await;
        progress.look(&cluster.view, &loads, last.elapsed().as_secs_f64());
        last = Instant::now();
        let status = status::ask(&mut cluster).await;
        if reader.wants_json {
            let status = status.unwrap_or(Value::Null);
            say(format!("{}\n", json!({"status": status, "moves": progress.json()})));
        } else {
            let text = match &status {
                Ok(status) => status::text(status, reader.paper),
                Err(failure) => format!("{failure}\n"),
            };
            let text = format!("{text}{}", progress.text(&cluster.view, reader.paper));
            if reader.is_terminal {
                screen.show(&text);
            } else if text != said {
                say(format!("{text}\n"));
                said = text;
            }
        }
        if options.until_settled && is_settled(&cluster.view) {
            return Ok(Answer::yes(String::new(), Value::Null));
        }
        sleep(Duration::from_secs_f64(options.interval)).await;
        look_again(&mut cluster).await?;
    }
}

/// Waits until the map is as wanted; shows bars meanwhile if there is a terminal.
///
/// # Errors
/// When no node answers for as long as an answer may take: the change itself was made.
pub async fn until(
    cluster: &mut Cluster,
    reader: Reader,
    is_done: impl Fn(&View) -> bool,
) -> Result<(), Failure> {
    let (mut progress, mut screen) = (Progress::default(), Screen::default());
    let mut last = Instant::now();
    loop {
        look_again(cluster).await?;
        if is_done(&cluster.view) {
            return Ok(());
        }
        if reader.is_terminal && !reader.wants_json {
            let loads = Loads::ask(cluster).await;
            progress.look(&cluster.view, &loads, last.elapsed().as_secs_f64());
            last = Instant::now();
            screen.show(&progress.text(&cluster.view, reader.paper));
        }
        sleep(Duration::from_millis(300)).await;
    }
}

/// The newest map; a failover may take a moment.
async fn look_again(cluster: &mut Cluster) -> Result<(), Failure> {
    let deadline = Instant::now() + cluster.access.patience();
    loop {
        match cluster.refresh().await {
            Ok(()) => return Ok(()),
            Err(failure) if Instant::now() > deadline => {
                return Err(Failure::Unknown(format!("nobody could be watched any more: {failure}")));
            }
            Err(_) => sleep(Duration::from_millis(200)).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{caught_up, cluster, joined, node};

    fn loads(view: &View) -> Loads {
        let bytes = (0..view.map.partitions as u16).map(|partition| (partition, 1 << 20)).collect();
        Loads { bytes, nodes: BTreeMap::new() }
    }

    #[test]
    fn a_join_has_a_bar_until_it_is_over() {
        let (three, four) = (cluster(3, 256), joined(&cluster(3, 256), 4));
        assert!(is_settled(&three) && !is_settled(&four));
        let mut progress = Progress::default();
        progress.look(&three, &loads(&three), 0.0);
        assert_eq!(progress.text(&three, Paper::plain(80)), "");
        progress.look(&four, &loads(&four), 1.0);
        let text = progress.text(&four, Paper::plain(80));
        assert!(text.contains("127.0.0.1:7004  ············  0.0 %"), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        let done = caught_up(&four);
        progress.look(&done, &loads(&done), 2.0);
        let target = progress.targets[&node(4)];
        assert_eq!(target.rate, target.all.bytes as f64 / 2.0);
        assert!(progress.text(&done, Paper::plain(80)).contains("████████████  100.0 %"));
        progress.look(&done, &loads(&done), 1.0);
        assert_eq!(progress, Progress::default(), "a bar that was full once goes");
    }
}
