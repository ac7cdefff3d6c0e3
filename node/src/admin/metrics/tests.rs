//! What Prometheus demands of a page, and what `METRICS.md` says.

use std::collections::BTreeSet;
use std::fmt::Write;

use super::*;
use crate::admin::info::tests::example;
use crate::net::session::PortKind;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/METRICS.md");
const DASHBOARD: &str = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/deploy/grafana.json"));
const HEAD: &str = "# Metrics

What `/metrics` tells on a node's HTTP port (`http-port`); `/metrics/cluster` tells it of all nodes, each sample with the label `node`.
The table is made from `src/admin/metrics/list.rs`; `KORUM_WRITE=1 cargo test -p korum-node metrics` writes it anew.
Counters begin anew with the process, and with `CONFIG RESETSTAT`.
`scripts/deploy/grafana.json` is a dashboard of them.

| metric | type | labels | meaning |
|---|---|---|---|
";

fn figures() -> Figures {
    let way = Way {
        peer: "10.0.0.2:6379".to_owned(),
        unacknowledged: 3,
        pending_bytes: 0,
        acknowledgement: Duration::from_micros(250),
    };
    let mut info = example(PortKind::Client);
    info.totals = {
        let stats = crate::admin::stats::Stats::new(1);
        stats.of(0).add(crate::admin::stats::Counter::Hits, 3);
        stats.of(0).add(crate::admin::stats::Counter::Misses, 1);
        stats.of(0).add_error(b"ERR x");
        stats.totals()
    };
    Figures { info, keys: 7, is_ready: true, ways: vec![way] }
}

#[test]
fn names_are_unique_and_as_prometheus_wants_them() {
    let names: BTreeSet<_> = METRICS.iter().map(|metric| metric.name).collect();
    assert_eq!(names.len(), METRICS.len());
    for Metric { name, kind, help, .. } in METRICS {
        assert!(name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_'), "{name}");
        assert_eq!(name.ends_with("_total"), *kind == Kind::Counter, "{name}");
        assert!(!["_ms", "_us", "_kb", "_mb", "_percent"].iter().any(|unit| name.ends_with(unit)), "{name}");
        assert!(help.ends_with('.') && !help.contains(['\n', '\\', '|']), "{name}");
    }
}

#[test]
fn every_metric_is_on_the_page_with_its_head() {
    let page = page(&figures());
    for Metric { name, kind, .. } in METRICS {
        let head = format!("# TYPE {name} {}\n{name}", kind.word());
        assert!(page.contains(&head), "{name} is missing:\n{page}");
    }
    for line in [
        "korum_keys 7",
        "korum_key_hit_ratio 0.75",
        "korum_replication_lag_messages{peer=\"10.0.0.2:6379\"} 3",
    ] {
        assert!(page.lines().any(|found| found == line), "{line}:\n{page}");
    }
}

#[test]
fn times_are_counted_up_to_each_limit() {
    let page = page(&figures());
    let bucket =
        |limit: &str| format!("korum_command_duration_seconds_bucket{{family=\"string\",le=\"{limit}\"}}");
    for (limit, count) in [("0.000001024", 0), ("0.000002048", 2), ("1.073741824", 2), ("+Inf", 2)] {
        assert!(page.contains(&format!("{} {count}\n", bucket(limit))), "{limit}:\n{page}");
    }
    assert!(page.contains("korum_command_duration_seconds_sum{family=\"string\"} 0.000003\n"), "{page}");
}

#[test]
fn pages_of_nodes_are_joined_metric_by_metric() {
    let one = "# HELP a A.\n# TYPE a gauge\na 1\n# HELP b B.\n# TYPE b gauge\nb{x=\"y z\"} 2\n";
    let up = "# HELP korum_up Up.\n# TYPE korum_up gauge\nkorum_up 1\n";
    let pages = [
        ("n1".to_owned(), Some(format!("{up}{one}"))),
        ("n2".to_owned(), None),
        ("n3".to_owned(), Some(format!("{up}{one}"))),
    ];
    assert_eq!(
        merge(&pages),
        "# HELP korum_up Up.\n# TYPE korum_up gauge\n\
         korum_up{node=\"n1\"} 1\nkorum_up{node=\"n2\"} 0\nkorum_up{node=\"n3\"} 1\n\
         # HELP a A.\n# TYPE a gauge\na{node=\"n1\"} 1\na{node=\"n3\"} 1\n\
         # HELP b B.\n# TYPE b gauge\nb{node=\"n1\",x=\"y z\"} 2\nb{node=\"n3\",x=\"y z\"} 2\n"
    );
}

#[test]
fn the_page_of_metrics_says_what_the_list_has() {
    let mut page = HEAD.to_owned();
    for Metric { name, kind, labels, help, .. } in METRICS {
        let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
        let _ = writeln!(page, "| `{name}` | {} | {} | {help} |", kind.word(), labels.join(", "));
    }
    if std::env::var_os("KORUM_WRITE").is_some() {
        std::fs::write(PAGE, &page).unwrap();
    }
    let written = std::fs::read_to_string(PAGE).unwrap_or_default();
    assert!(written == page, "METRICS.md is outdated; KORUM_WRITE=1 writes it anew");
}

#[test]
fn the_dashboard_shows_only_metrics_that_there_are() {
    let mut shown = 0;
    let words = DASHBOARD.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    for word in words.filter(|word| word.starts_with("korum_") || word.starts_with("process_")) {
        let base = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| word.strip_suffix(suffix));
        let is_there = METRICS
            .iter()
            .any(|metric| metric.name == word || metric.kind == Kind::Histogram && Some(metric.name) == base);
        assert!(is_there, "the dashboard shows {word}, which no node tells");
        shown += 1;
    }
    assert!(shown > 20, "the dashboard shows metrics");
}
