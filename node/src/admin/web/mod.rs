//! What a node's HTTP port answers.
//!
//! For: metrics, health, the page for people and the JSON that it reads.
//! Not here: sockets and HTTP itself (`net::http`), the figures (`metrics`, `status`, `load`).
//!
//! Everything only reads. Answers that look at every partition are kept for a second, so that many who ask cost a node as
//! much as one.

mod password;
mod table;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use korum_protocol::id::NodeId;

use super::json::Object;
use super::load::Load;
use super::status::client_address;
use super::{explain, health, metrics, snapshot, status};
use crate::dispatch::{Caller, Port, others};
use crate::env::Tick;
use crate::executor::{blocking, lock};
use crate::node::Node;

/// How long an answer that took work serves others who ask the same.
const FRESH: Duration = Duration::from_secs(1);
/// How long other nodes may take to tell their figures.
const ASK_WAIT: Duration = Duration::from_secs(2);
/// Longest key that is explained, bytes as they stand in the address.
const KEY_BYTES_MAX: usize = 4096;

const PAGE: &str = include_str!("page.html");
const TEXT: &str = "text/plain; charset=utf-8";
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";
const JSON: &str = "application/json";
const HTML: &str = "text/html; charset=utf-8";

/// What somebody asks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Question<'a> {
    /// The path, with its first slash.
    pub path: &'a str,
    /// What stands behind the question mark.
    pub query: &'a str,
    /// The header `Authorization`.
    pub authorization: Option<&'a str>,
}

/// What is answered.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// The media type.
    pub kind: &'static str,
    /// The content.
    pub body: Bytes,
}

impl Answer {
    /// An answer of any status.
    pub fn new(status: u16, kind: &'static str, body: impl Into<Bytes>) -> Self {
        Self { status, kind, body: body.into() }
    }

    fn ok(kind: &'static str, body: String) -> Self {
        Self::new(200, kind, body)
    }
}

/// Answers that took work, by path. There are few: only paths that are known get here.
#[derive(Default)]
pub struct Kept(Mutex<HashMap<&'static str, (Tick, Answer)>>);

impl Kept {
    fn get(&self, path: &str, now: Tick) -> Option<Answer> {
        let kept = lock(&self.0);
        kept.get(path).filter(|(at, _)| now.since(*at) < FRESH).map(|(_, answer)| answer.clone())
    }

    fn put(&self, path: &'static str, now: Tick, answer: &Answer) {
        lock(&self.0).insert(path, (now, answer.clone()));
    }
}

/// Answers; `node` is `None` while the node starts.
pub async fn answer(node: Option<&Arc<Node>>, kept: &Kept, question: Question<'_>) -> Answer {
    if question.path == "/health/live" {
        return Answer::new(200, TEXT, "alive\n");
    }
    let Some(node) = node else { return Answer::new(503, TEXT, "starting\n") };
    if question.path == "/health/ready" {
        return match health::readiness(node) {
            Ok(()) => Answer::new(200, TEXT, "ready\n"),
            Err(why) => Answer::new(503, TEXT, format!("{why}\n")),
        };
    }
    let is_open = node.config().network.http_open_metrics && question.path.starts_with("/metrics");
    if !is_open && !password::may_look(&node.gate(), question.authorization) {
        return Answer::new(401, TEXT, "name a user who may ask KORUM STATUS, or give the node's password\n");
    }
    match question.path {
        "/" => Answer::new(200, HTML, PAGE),
        "/api/status" => Answer::ok(JSON, aside(node, status_of).await),
        "/api/events" => Answer::ok(JSON, node.chronicle.json()),
        "/api/explain" => explained(node, question.query),
        path => kept_or_new(node, kept, path).await,
    }
}

async fn kept_or_new(node: &Arc<Node>, kept: &Kept, path: &str) -> Answer {
    let paths = ["/metrics", "/metrics/cluster", "/api/nodes", "/api/partitions"];
    let Some(path) = paths.into_iter().find(|known| *known == path) else {
        return Answer::new(
            404,
            TEXT,
            "there is /, /metrics, /metrics/cluster, /health/live and /health/ready\n",
        );
    };
    let now = node.clock().now();
    if let Some(answer) = kept.get(path, now) {
        return answer;
    }
    let answer = match path {
        "/metrics" => Answer::ok(METRICS, aside(node, metrics_of).await),
        "/metrics/cluster" => Answer::ok(METRICS, metrics_of_all(node).await),
        "/api/nodes" => Answer::ok(JSON, loads(node).await),
        _ => Answer::ok(JSON, table::json(&node.view())),
    };
    // The others may have taken longer than it is kept.
    kept.put(path, node.clock().now(), &answer);
    answer
}

/// Looks at every partition, and waits for those that a script holds: never on the thread that adopts maps.
async fn aside(node: &Arc<Node>, look: fn(&Arc<Node>) -> String) -> String {
    let node = Arc::clone(node);
    blocking(move || look(&node)).await.unwrap_or_default()
}

fn metrics_of(node: &Arc<Node>) -> String {
    metrics::page(&metrics::Figures::of(node))
}

fn status_of(node: &Arc<Node>) -> String {
    let view = node.view();
    status::json(&view, &snapshot::state(node, &view))
}

fn explained(node: &Node, query: &str) -> Answer {
    let key = query.split('&').find_map(|pair| pair.strip_prefix("key="));
    match key.filter(|key| key.len() <= KEY_BYTES_MAX) {
        Some(key) => Answer::ok(JSON, explain::json(&node.view(), &unescape(key), node.id())),
        None => Answer::new(400, TEXT, "name a key: /api/explain?key=…\n"),
    }
}

/// What every other node answers, as text.
async fn ask(node: &Node, words: &[&[u8]]) -> HashMap<NodeId, String> {
    let replies = others::ask(node, words, Caller::plain(Port::Client), ASK_WAIT).await;
    let text =
        |reply: &korum_protocol::resp::Reply| Some(String::from_utf8_lossy(reply.as_bytes()?).into_owned());
    replies.iter().filter_map(|(id, reply)| Some((*id, text(reply)?))).collect()
}

async fn metrics_of_all(node: &Arc<Node>) -> String {
    let mut pages = ask(node, &[b"KORUM", b"METRICS"]).await;
    pages.insert(node.id(), aside(node, metrics_of).await);
    let view = node.view();
    let nodes = view.map.nodes.iter();
    let pages: Vec<_> = nodes.map(|(id, record)| (client_address(record), pages.remove(id))).collect();
    metrics::merge(&pages)
}

/// What all nodes say of their load, by id.
async fn loads(node: &Arc<Node>) -> String {
    let mut all = ask(node, &[b"KORUM", b"LOAD", b"PARTITIONS"]).await;
    all.insert(node.id(), aside(node, |node| Load::of(node).json(true)).await);
    all.into_iter().fold(Object::new(), |object, (id, load)| object.raw(&id.to_string(), load)).end()
}

/// The bytes that a part of an address stands for.
fn unescape(text: &str) -> Vec<u8> {
    let (mut bytes, mut rest) = (Vec::with_capacity(text.len()), text.as_bytes());
    while let [first, others @ ..] = rest {
        let digits = others.get(..2).filter(|_| *first == b'%').and_then(|it| std::str::from_utf8(it).ok());
        match digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => {
                bytes.push(byte);
                rest = &others[2..];
            }
            None => {
                bytes.push(if *first == b'+' { b' ' } else { *first });
                rest = others;
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_any_bytes_can_be_asked_for() {
        assert_eq!(unescape("user%3a1"), b"user:1");
        assert_eq!(unescape("a+b%2B%ff%00"), b"a b+\xff\0");
        assert_eq!(unescape("%zz%4"), b"%zz%4");
    }

    #[test]
    fn an_answer_is_kept_for_a_moment() {
        let (kept, answer) = (Kept::default(), Answer::new(200, TEXT, "x"));
        kept.put("/metrics", Tick(5), &answer);
        assert!(kept.get("/metrics", Tick(6)).is_some() && kept.get("/", Tick(6)).is_none());
        assert!(kept.get("/metrics", Tick(5) + FRESH).is_none());
    }

    #[test]
    fn the_page_needs_nothing_from_elsewhere() {
        for word in ["http://", "https://", "src=", "@import", "url("] {
            assert!(!PAGE.contains(word), "{word}");
        }
    }
}
