//! The text of `INFO`, of a snapshot that other tests use too.

use korum_protocol::command::CommandId;
use korum_protocol::id::NodeId;

use super::*;
use crate::admin::stats::Stats;

/// A snapshot for tests.
pub(crate) fn example(port: PortKind) -> InfoSnapshot {
    let stats = Stats::new(1);
    stats.of(0).add(Counter::Commands, 65);
    stats.of(0).add_error(b"ERR x");
    stats.of(0).commands.called(CommandId::Get, 2);
    stats.of(0).commands.took(CommandId::Get, 2, 1_500);
    stats.of(0).commands.rejected(CommandId::ConfigSet);
    InfoSnapshot {
        port,
        tcp_port: 6379,
        run_id: "a".repeat(40),
        uptime: Duration::from_secs(90_000),
        wall_us: 1_795_992_329_495_122,
        threads: 2,
        workers_on_duty: 2,
        config_file: String::new(),
        process: ProcessFigures {
            resident_bytes: 7_843_840,
            system_bytes: 25_276_510_208,
            ..Default::default()
        },
        totals: stats.totals(),
        commands: stats.commands(),
        percentiles: vec![50.0, 99.9],
        clients: 1,
        blocked_clients: 0,
        clients_bytes: 0,
        parked: 0,
        expiry_lag: Duration::ZERO,
        served: 0,
        topics: [3, 2, 1],
        tracking: [1, 5, 0],
        maxclients: 10_000,
        data_bytes: 1_500_000,
        used_bytes: 1_559_344,
        used_peak_bytes: 1_559_344,
        scripts: (2, 100),
        functions: (3, 1),
        maxmemory: 0,
        maxmemory_policy: "noeviction",
        backlog_bytes: 0,
        backlog_max: 1 << 24,
        databases: BTreeMap::from([
            (0, Size { keys: 2, expires: 1, left_ms: 500 }),
            (7, Size { keys: 1, expires: 0, left_ms: 0 }),
        ]),
        counts: Counts { primary: 64, holder: 64, ..Counts::default() },
        partitions: 64,
        replication: 2,
        nodes: (3, 2),
        epoch: Epoch(12),
        lost_total: 0,
        state: NodeState { me: NodeId(1), term: 3, ..NodeState::default() },
    }
}

fn ask(names: &[&str]) -> String {
    let names: Vec<&[u8]> = names.iter().map(|name| name.as_bytes()).collect();
    text(&example(PortKind::Client), &names)
}

#[test]
fn sections_are_those_of_redis_in_its_order() {
    let titles = |text: &str| -> Vec<String> {
        text.lines().filter_map(|line| line.strip_prefix("# ")).map(str::to_owned).collect()
    };
    let all = titles(&ask(&[]));
    let order =
        "Server Clients Memory Persistence Stats Replication CPU Modules Errorstats Cluster Keyspace Korum";
    assert_eq!(all.join(" "), order);
    assert_eq!(titles(&ask(&["Default"])), all);
    let order = order.replace("Errorstats", "Commandstats Errorstats Latencystats");
    for word in ["ALL", "everything"] {
        assert_eq!(titles(&ask(&[word])).join(" "), order);
    }
    assert_eq!(titles(&ask(&["keyspace", "SERVER", "nosuch"])), ["Server", "Keyspace"]);
    assert_eq!(ask(&["nosuch"]), "");
}

#[test]
fn sections_have_the_form_of_redis() {
    assert_eq!(
        ask(&["keyspace", "cluster"]),
        "# Cluster\r\ncluster_enabled:0\r\n\r\n# Keyspace\r\ndb0:keys=2,expires=1,avg_ttl=500\r\n\
         db7:keys=1,expires=0,avg_ttl=0\r\n"
    );
    assert_eq!(ask(&["errorstats"]), "# Errorstats\r\nerrorstat_ERR:count=1\r\n");
    assert_eq!(
        ask(&["commandstats"]),
        "# Commandstats\r\n\
         cmdstat_config|set:calls=0,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0\r\n\
         cmdstat_get:calls=2,usec=3,usec_per_call=1.50,rejected_calls=0,failed_calls=0\r\n"
    );
    assert_eq!(
        ask(&["latencystats"]),
        "# Latencystats\r\nlatency_percentiles_usec_get:p50=1.535,p99.9=1.535\r\n"
    );
    let cluster = text(&example(PortKind::Cluster), &[b"cluster"]);
    assert_eq!(cluster, "# Cluster\r\ncluster_enabled:1\r\n");
}

#[test]
fn fields_that_clients_read_are_there() {
    let text = ask(&[]);
    for field in [
        "redis_version:7.2.0",
        "redis_mode:standalone",
        "korum_version:",
        "loading:0",
        "role:master",
        "maxmemory_policy:noeviction",
        "number_of_cached_scripts:2",
        "number_of_functions:3",
        "number_of_libraries:1",
        "used_memory_human:1.49M",
        "used_memory_rss_human:7.48M",
        "total_system_memory_human:23.54G",
        "maxmemory_human:0B",
        "uptime_in_days:1",
        "connected_clients:1",
        "total_commands_processed:65",
        "master_replid:aaaa",
        "used_cpu_user:0.000000",
        "partitions_primary:64",
        "epoch:12",
    ] {
        assert!(text.contains(&format!("\r\n{field}")), "{field}");
    }
}

#[test]
fn a_section_needs_the_figures_that_it_shows_and_no_others() {
    let with = |change: fn(&mut InfoSnapshot)| {
        let mut snapshot = example(PortKind::Client);
        change(&mut snapshot);
        snapshot
    };
    let others = [
        with(|it| (it.data_bytes, it.backlog_bytes, it.served) = (77, 77, 77)),
        with(|it| it.counts.primary = 77),
        with(|it| it.commands.clear()),
        with(|it| (it.process.resident_bytes, it.process.user_seconds) = (77, 77.0)),
        with(|it| it.clients_bytes = 77),
    ];
    for (title, _) in SECTIONS {
        let names = &[title.as_bytes()];
        let Needs { measures, counts, commands, process, clients } = Needs::of(names);
        let differs = others.each_ref().map(|other| text(other, names) != text(&with(|_| {}), names));
        assert_eq!(differs, [measures, counts, commands, process, clients], "{title}");
    }
}

#[test]
fn no_field_comes_twice() {
    let text = ask(&["all"]);
    let mut names: Vec<&str> = text.lines().filter_map(|line| Some(line.split_once(':')?.0)).collect();
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count);
}
