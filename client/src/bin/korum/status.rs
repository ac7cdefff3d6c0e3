//! `korum status`: how the cluster is.
//!
//! For: what the nodes say of themselves, as one table.
//! Not here: judging the state: the node that is asked does that, with its map and its lease.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use korum_protocol::id::NodeId;
use serde_json::Value;

use crate::answer::Answer;
use crate::args::Access;
use crate::cluster::{Cluster, host_port, short};
use crate::failure::Failure;
use crate::paper::{Cell, Column, Paint, Paper, Table};
use crate::units::{bytes, count, duration};

/// More than three of four indices are holes: from then on placing takes four times the steps.
const HOLES_SHARE: u64 = 4;
/// Clocks that are further apart are told of, ms: the shortest time that most keys are given.
const SKEW_MS_MAX: u64 = 1000;

/// Asks and answers.
///
/// # Errors
/// When no node answers.
pub async fn run(access: &Access, paper: Paper) -> Result<Answer, Failure> {
    let mut cluster = Cluster::open(access).await?;
    let status = ask(&mut cluster).await?;
    Ok(Answer::yes_if(is_well(&status), text(&status, paper), status))
}

/// What the door says of the cluster, with what each node says of itself beside its name.
///
/// # Errors
/// When the door does not answer.
pub async fn ask(cluster: &mut Cluster) -> Result<Value, Failure> {
    let told = cluster.door.json(&["KORUM", "STATUS", "JSON"]).await?;
    let asked = Instant::now();
    let (own, loads) =
        tokio::join!(cluster.ask_all(&["KORUM", "STATUS", "JSON"]), cluster.ask_all(&["KORUM", "LOAD"]));
    let mut status = merge(told, &own, &loads);
    status["clock_skew_ms"] = skew_ms(&loads, asked.elapsed()).into();
    let indices = &cluster.view.map.indices;
    status["indices"] = indices.len().into();
    status["index_holes"] = indices.iter().filter(|index| index.is_none()).count().into();
    Ok(status)
}

/// Puts what nodes say of themselves into the list of nodes.
fn merge(mut told: Value, own: &BTreeMap<NodeId, Value>, loads: &BTreeMap<NodeId, Value>) -> Value {
    for node in told["nodes"].as_array_mut().into_iter().flatten() {
        let id = node["id"].as_str().and_then(|id| id.parse::<NodeId>().ok()).unwrap_or_default();
        node["answers"] = (own.contains_key(&id) && loads.contains_key(&id)).into();
        let status = own.get(&id).into_iter().flat_map(|status| {
            ["epoch", "lag_effects", "streaming_bytes_per_second"].map(|field| (field, &status[field]))
        });
        let fields = ["keys", "bytes", "used_memory", "maxmemory", "uptime_s"];
        let load = loads.get(&id).into_iter().flat_map(|load| fields.map(|field| (field, &load[field])));
        for (field, value) in status.chain(load) {
            node[field] = value.clone();
        }
    }
    told
}

/// How far the clocks of nodes are apart at least, which have all answered `within` some time.
fn skew_ms(loads: &BTreeMap<NodeId, Value>, within: Duration) -> u64 {
    let times = || loads.values().filter_map(|load| load["time_ms"].as_u64());
    let spread = times().max().zip(times().min()).map_or(0, |(latest, earliest)| latest - earliest);
    spread.saturating_sub(within.as_millis() as u64)
}

/// Everything is served, and has the copies that it should have.
fn is_well(status: &Value) -> bool {
    status["ok"] == true && status["short"] == 0
}

/// The text for people.
pub fn text(status: &Value, paper: Paper) -> String {
    let number = |field: &str| count(status[field].as_u64().unwrap_or(0));
    let nodes = || status["nodes"].as_array().into_iter().flatten();
    let leader = nodes().find(|node| node["id"] == status["leader"]).map(address);
    let paint = match (is_well(status), status["ready"] == true) {
        (true, true) => Paint::Good,
        (true, false) => Paint::Warning,
        _ => Paint::Bad,
    };
    let state = Cell::from(status["state"].as_str().unwrap_or("unknown")).painted(paint);
    let agreement = format!(
        "epoch {}, {}",
        status["epoch"],
        leader.map_or_else(|| "no leader".to_owned(), |leader| format!("led by {leader}"))
    );
    let mut partitions = format!(
        "{}, each with {} copies: {} moving, {} waiting for a node that is down, {} lost",
        number("partitions"),
        status["replication"],
        number("moving"),
        number("waiting"),
        number("lost")
    );
    if status["lost_total"] != 0 {
        partitions += &format!(" ({} since the cluster was created)", number("lost_total"));
    }
    let mut facts =
        vec![("state", state), ("agreement", Cell::from(agreement)), ("partitions", Cell::from(partitions))];
    let [indices, holes] = ["indices", "index_holes"].map(|field| status[field].as_u64().unwrap_or(0));
    if holes * HOLES_SHARE > indices * (HOLES_SHARE - 1) {
        let advice = "nodes that left slow placement down; `korum compact` tidies up";
        facts.push(("advice", Cell::from(advice).painted(Paint::Warning)));
    }
    if let Some(node) = nodes().find(|node| is_full(node)) {
        let advice = format!(
            "{} has no room for more copies or writes: raise its maxmemory, add a node, or delete keys",
            address(node)
        );
        facts.push(("advice", Cell::from(advice).painted(Paint::Warning)));
    }
    if let Some(skew) = status["clock_skew_ms"].as_u64().filter(|&skew| skew > SKEW_MS_MAX) {
        let advice = format!(
            "clocks of nodes are {} apart, so keys that move expire early or late: set them by NTP",
            duration(skew as f64 / 1000.0)
        );
        facts.push(("advice", Cell::from(advice).painted(Paint::Warning)));
    }
    format!("{}\n{}", paper.facts(facts), table(status).text(paper))
}

/// It is further above its limit than writes bring a node: about there its new copies wait (the node's
/// `store::limit::FULL_TENTHS`).
fn is_full(node: &Value) -> bool {
    let [used, max] = ["used_memory", "maxmemory"].map(|field| node[field].as_u64().unwrap_or(0));
    max > 0 && used.saturating_sub(max) > max / 20
}

fn table(status: &Value) -> Table {
    let nodes: Vec<&Value> = status["nodes"].as_array().into_iter().flatten().collect();
    let mut table = Table::new([
        Column::left("node"),
        Column::left("address"),
        Column::left("zone").spare(4),
        Column::left("state"),
        Column::left("role").spare(2),
        Column::right("weight").spare(5),
        Column::right("primary"),
        Column::right("copies"),
        Column::right("keys"),
        Column::right("memory"),
        Column::right("lag").spare(1),
        Column::right("up for").spare(6),
    ]);
    let is_weighted = nodes.iter().any(|node| node["weight"] != 1);
    for node in nodes {
        let number = |field: &str| node[field].as_u64();
        let (word, paint) = state(node);
        let role = match (node["id"] == status["leader"], node["voter"] == true) {
            (true, _) => "leader",
            (false, true) => "voter",
            _ => "",
        };
        let told = |field: &str| number(field).map(count).unwrap_or_default();
        table.row([
            Cell::from(short(node["id"].as_str().unwrap_or_default())),
            address(node).into(),
            node["zone"].as_str().unwrap_or_default().into(),
            Cell::from(word).painted(paint),
            role.into(),
            if is_weighted { node["weight"].to_string() } else { String::new() }.into(),
            told("primary").into(),
            told("copies").into(),
            told("keys").into(),
            memory(number("used_memory"), number("maxmemory")),
            told("lag_effects").into(),
            number("uptime_s").map(|seconds| duration(seconds as f64)).unwrap_or_default().into(),
        ]);
    }
    table
}

/// The state of a node in a word. Who is up and does not answer from here deserves a look.
fn state(node: &Value) -> (String, Paint) {
    let word = node["state"].as_str().unwrap_or_default().to_owned();
    match word.as_str() {
        "down" | "gone" => (word, Paint::Bad),
        _ if node["answers"] == false => ("silent".to_owned(), Paint::Bad),
        "up" => (word, Paint::Good),
        _ => (word, Paint::Warning),
    }
}

/// What is used, and of how much. Near the limit writes are refused, or keys are evicted.
fn memory(used: Option<u64>, max: Option<u64>) -> Cell {
    match (used, max) {
        (Some(used), Some(max @ 1..)) => {
            let paint = if used > max / 10 * 9 { Paint::Warning } else { Paint::Plain };
            Cell::from(format!("{} of {}", bytes(used), bytes(max))).painted(paint)
        }
        (used, _) => used.map(bytes).unwrap_or_default().into(),
    }
}

/// `host:port` of a node's clients.
fn address(node: &Value) -> String {
    host_port(node["host"].as_str().unwrap_or_default(), &node["client_port"])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status() -> Value {
        let node = |number: u64| {
            json!({"id": NodeId(number << 60).to_string(), "host": "127.0.0.1", "client_port": 7000 + number, "zone": "",
                   "weight": 1, "state": "up", "primary": 1365, "copies": 2731, "voter": true})
        };
        let told = json!({"state": "ok: any one node may be stopped", "ok": true, "ready": true, "epoch": 42,
            "leader": NodeId(2 << 60).to_string(), "partitions": 4096, "replication": 2, "moving": 0, "waiting": 0,
            "short": 0, "lost": 0, "lost_total": 0, "nodes": [node(1), node(2), node(3)]});
        let own = json!({"epoch": 42, "lag_effects": 3, "streaming_bytes_per_second": 0});
        let load =
            json!({"keys": 123_456, "bytes": 1, "used_memory": 200 << 20, "maxmemory": 0, "uptime_s": 90});
        let all = |value: &Value| [1, 2].map(|id| (NodeId(id << 60), value.clone())).into_iter().collect();
        merge(told, &all(&own), &all(&load))
    }

    #[test]
    fn status_fits_a_terminal() {
        let text = text(&status(), Paper::plain(80));
        assert_eq!(
            text,
            "\
state       ok: any one node may be stopped
agreement   epoch 42, led by 127.0.0.1:7002
partitions  4,096, each with 2 copies: 0 moving, 0 waiting for a node that is
            down, 0 lost

node      address         state   role    primary  copies     keys   memory  lag
10000000  127.0.0.1:7001  up      voter     1,365   2,731  123,456  200 MiB    3
20000000  127.0.0.1:7002  up      leader    1,365   2,731  123,456  200 MiB    3
30000000  127.0.0.1:7003  silent  voter     1,365   2,731
"
        );
    }

    #[test]
    fn missing_copies_are_not_well() {
        let mut status = status();
        assert!(is_well(&status));
        status["short"] = 3.into();
        assert!(!is_well(&status));
    }

    #[test]
    fn a_node_far_above_its_limit_is_named() {
        let mut status = status();
        assert!(!text(&status, Paper::plain(200)).contains("advice"));
        status["nodes"][1]["maxmemory"] = (190 << 20).into();
        assert!(text(&status, Paper::plain(200)).contains("127.0.0.1:7002 has no room for more copies"));
    }

    #[test]
    fn clocks_that_differ_are_told_of_and_slow_answers_are_not() {
        let loads = [json!({"time_ms": 9000}), json!({}), json!({"time_ms": 4000})];
        let (mut status, loads) = (status(), (1..).map(NodeId).zip(loads).collect());
        for (within, is_told) in [(1, true), (6, false)] {
            status["clock_skew_ms"] = skew_ms(&loads, Duration::from_secs(within)).into();
            assert_eq!(text(&status, Paper::plain(200)).contains("clocks of nodes"), is_told);
        }
    }

    #[test]
    fn a_full_node_is_marked() {
        assert_eq!(
            memory(Some(95 << 20), Some(100 << 20)),
            Cell::from("95 MiB of 100 MiB").painted(Paint::Warning)
        );
    }
}
