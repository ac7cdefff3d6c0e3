//! What a change costs: bytes, time, balance, risks. Pure.
//!
//! For: [`Plan`], a forecast with the sizes of partitions, as text and as JSON.

use std::collections::BTreeMap;

use korum_protocol::id::NodeId;
use korum_protocol::map::forecast::{Forecast, Question, forecast};
use korum_protocol::map::{NodeRecord, PartitionId, Refusal, View};
use serde_json::{Value, json};

use super::Loads;
use crate::cluster::{address, short};
use crate::paper::{Cell, Column, Paint, Paper, Table};
use crate::units::{bytes, count, duration, percent, several};

/// One node's part, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Traffic {
    sent: u64,
    received: u64,
    /// What it may delete in the end.
    freed: u64,
}

/// A forecast with what it costs.
#[derive(Clone, Debug)]
pub struct Plan {
    now: View,
    forecast: Forecast,
    loads: Loads,
    traffic: BTreeMap<NodeId, Traffic>,
}

impl Plan {
    /// Answers a question.
    ///
    /// # Errors
    /// When the map refuses the change.
    pub fn new(now: &View, loads: Loads, question: &Question) -> Result<Self, Refusal> {
        let forecast = forecast(now, question)?;
        let mut traffic: BTreeMap<NodeId, Traffic> = BTreeMap::new();
        for copying in &forecast.copies {
            let size = loads.of(copying.partition);
            traffic.entry(copying.to).or_default().received += size;
            if let Some(from) = copying.from {
                traffic.entry(from).or_default().sent += size;
            }
        }
        for (partition, (before, after)) in
            now.table.rows.iter().zip(forecast.then.table.rows.iter()).enumerate()
        {
            for holder in before.holders.iter().filter(|id| !after.replica_set.contains(id)) {
                traffic.entry(*holder).or_default().freed += loads.of(partition as PartitionId);
            }
        }
        Ok(Self { now: now.clone(), forecast, loads, traffic })
    }

    /// Copies that have to be made.
    pub fn copies(&self) -> usize {
        self.forecast.copies.len()
    }

    /// Bytes of all copies that have to be made.
    fn bytes(&self) -> u64 {
        self.traffic.values().map(|traffic| traffic.received).sum()
    }

    /// Seconds that the busiest sender needs at its throttle; `None` if nothing holds it back.
    fn seconds(&self) -> Option<f64> {
        let times = self.traffic.iter().filter_map(|(id, traffic)| {
            let [_, _, rate] = *self.loads.nodes.get(id)?;
            (rate > 0).then(|| traffic.sent as f64 / rate as f64)
        });
        times.max_by(f64::total_cmp)
    }

    /// What else should be known before anything is done.
    pub fn risks(&self) -> Vec<String> {
        let then = &self.forecast.then.map;
        let eligible = then.nodes.values().filter(|node| node.is_eligible()).count();
        let copies = usize::from(then.replication).min(eligible);
        let mut risks = Vec::new();
        let wanted = usize::from(self.now.map.replication)
            .min(self.now.map.nodes.values().filter(|node| node.is_eligible()).count());
        let lacking = self.now.table.rows.iter().filter(|row| row.holders.len() < wanted).count();
        if lacking > 0 {
            risks.push(format!(
                "{} have too few copies already; wait until `korum status` is well",
                several(lacking, "partition")
            ));
        }
        if copies < 2 {
            risks.push("there is one copy of everything then: nothing survives the loss of its node".into());
        } else if copies < usize::from(then.replication) {
            risks.push(format!("{} are left for {} copies", several(eligible, "node"), then.replication));
        }
        if eligible < 3 && self.now.map.nodes.len() >= 3 {
            risks.push("with fewer than three nodes, others cannot take over from the one that votes".into());
        }
        for (id, traffic) in &self.traffic {
            let Some(&[used, max, _]) = self.loads.nodes.get(id) else { continue };
            let later = (used + traffic.received).saturating_sub(traffic.freed);
            if max > 0 && later > max {
                let name = short(&id.to_string()).to_owned();
                risks.push(format!(
                    "{name} would need {}, and maxmemory is {}: keys are evicted, or moves wait and writes are refused",
                    bytes(later),
                    bytes(max)
                ));
            }
        }
        risks
    }

    /// The text for people.
    pub fn text(&self, paper: Paper) -> String {
        let told = &self.forecast;
        let (made, total, least) = (told.copies.len(), told.copies_total(), told.copies_least());
        let parts = format!(
            "{} of {} have to be made ({}), {}; any placement as even makes {} or more",
            count(made),
            count(total),
            percent(made as f64, total as f64),
            bytes(self.bytes()),
            count(least)
        );
        let time = match self.seconds() {
            _ if made == 0 => "nothing has to be copied".to_owned(),
            Some(seconds) => format!("{} or a little more, as fast as nodes may send", duration(seconds)),
            None => "as fast as the network is: nothing holds the nodes back".to_owned(),
        };
        let [before, after] = self.balance().map(|ratio| format!("{ratio:.2}"));
        let mut facts = vec![
            ("copies", Cell::from(parts)),
            (
                "primaries",
                format!(
                    "{} of {} partitions get another one",
                    count(told.primaries_changed),
                    count(self.now.map.partitions)
                )
                .into(),
            ),
            ("time", time.into()),
            ("balance", format!("the fullest node has {before} of its share now, {after} then").into()),
        ];
        let risks = self.risks();
        if risks.is_empty() {
            facts.push(("at risk", "nothing: a copy stays until its successors are complete".into()));
        }
        facts.extend(risks.into_iter().map(|risk| ("at risk", Cell::from(risk).painted(Paint::Warning))));
        format!("{}\n{}", paper.facts(facts), self.table().text(paper))
    }

    fn table(&self) -> Table {
        let mut table = Table::new([
            Column::left("node"),
            Column::left("address"),
            Column::right("copies"),
            Column::right("then"),
            Column::right("receives"),
            Column::right("that is"),
            Column::right("sends").spare(1),
        ]);
        let size = |size: u64| if size == 0 { String::new() } else { bytes(size) };
        for (id, share) in &self.forecast.shares {
            let traffic = self.traffic.get(id).copied().unwrap_or_default();
            let record = self.now.map.nodes.get(id);
            table.row([
                Cell::from(record.map_or("new".to_owned(), |_| short(&id.to_string()).to_owned())),
                record.map(address).unwrap_or_default().into(),
                count(share.before).into(),
                count(share.after).into(),
                if share.received == 0 { String::new() } else { count(share.received) }.into(),
                size(traffic.received).into(),
                size(traffic.sent).into(),
            ]);
        }
        table
    }

    /// The fullest node's copies by those that its weight asks for, now and then.
    fn balance(&self) -> [f64; 2] {
        let shares = &self.forecast.shares;
        let before = |id: &NodeId| shares.get(id).map_or(0, |share| share.before);
        let after = |id: &NodeId| shares.get(id).map_or(0, |share| share.after);
        [fullest(&self.now, before), fullest(&self.forecast.then, after)]
    }

    /// The answer for machines: every copy by itself.
    pub fn json(&self) -> Value {
        let told = &self.forecast;
        let copies = told.copies.iter().map(|copying| {
            json!({"partition": copying.partition, "from": copying.from.map(|id| id.to_string()),
                   "to": copying.to.to_string(), "bytes": self.loads.of(copying.partition)})
        });
        let nodes = told.shares.iter().map(|(id, share)| {
            let traffic = self.traffic.get(id).copied().unwrap_or_default();
            json!({"id": id.to_string(), "is_new": told.added.contains(id), "address": self.now.map.nodes.get(id).map(address),
                   "copies_before": share.before, "copies_after": share.after, "copies_received": share.received,
                   "bytes_received": traffic.received, "bytes_sent": traffic.sent})
        });
        let [before, after] = self.balance();
        json!({"epoch": self.now.map.epoch.0, "copies_made": told.copies.len(), "copies_total": told.copies_total(),
               "copies_least": told.copies_least(), "primaries_changed": told.primaries_changed, "bytes": self.bytes(),
               "seconds": self.seconds(), "balance_before": before, "balance_after": after, "risks": self.risks(),
               "nodes": nodes.collect::<Vec<_>>(), "copies": copies.collect::<Vec<_>>()})
    }
}

/// The largest load by weight, over the mean; 1 is perfect.
fn fullest(view: &View, load: impl Fn(&NodeId) -> usize) -> f64 {
    let eligible = || view.map.nodes.iter().filter(|(_, record)| record.is_eligible());
    let weight: f64 = eligible().map(|(_, record)| f64::from(record.weight)).sum();
    let total: usize = eligible().map(|(id, _)| load(id)).sum();
    let ratio = |(id, record): (&NodeId, &NodeRecord)| {
        load(id) as f64 / f64::from(record.weight) * weight / total.max(1) as f64
    };
    eligible().map(ratio).fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use korum_protocol::map::MapChange;

    use super::super::replaced_by_newcomer;
    use super::*;
    use crate::testing::{cluster, node};

    /// A MiB in every partition; nodes may send 64 MiB a second, and use 1 GiB each.
    fn loads(view: &View) -> Loads {
        let bytes = (0..view.map.partitions as PartitionId).map(|partition| (partition, 1 << 20)).collect();
        let nodes = view.map.nodes.keys().map(|&id| (id, [200 << 20, 1 << 30, 64 << 20])).collect();
        Loads { bytes, nodes }
    }

    fn plan(view: &View, question: &Question) -> Plan {
        Plan::new(view, loads(view), question).unwrap()
    }

    #[test]
    fn a_plan_fits_a_terminal() {
        let view = cluster(3, 256);
        let text = plan(&view, &Question::Remove(vec![node(3)])).text(Paper::plain(80));
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert!(text.contains("primaries  "), "{text}");
        assert!(text.contains("at risk    with fewer than three nodes"), "{text}");
        assert!(text.contains("node      address         copies  then  receives"), "{text}");
    }

    #[test]
    fn bytes_and_time_follow_from_sizes_and_throttle() {
        let view = cluster(3, 256);
        let plan = plan(&view, &Question::Add { count: 1, zone: String::new(), weight: 1 });
        let json = plan.json();
        let copies = json["copies"].as_array().unwrap();
        assert_eq!(json["copies_made"], copies.len());
        assert_eq!(json["bytes"], copies.len() << 20);
        let most = view
            .map
            .nodes
            .keys()
            .map(|id| copies.iter().filter(|copy| copy["from"] == id.to_string()).count());
        assert_eq!(json["seconds"], most.max().unwrap() as f64 / 64.0);
        assert_eq!(json["risks"], json!([]));
    }

    #[test]
    fn what_does_not_fit_is_told() {
        let view = cluster(3, 256);
        let mut loads = loads(&view);
        loads.nodes.insert(node(1), [200 << 20, 210 << 20, 0]);
        let plan = Plan::new(&view, loads, &Question::Remove(vec![node(3)])).unwrap();
        let risks = plan.risks();
        assert!(risks.iter().any(|risk| risk.contains("maxmemory is 210 MiB")), "{risks:?}");
        let lone = Question::Change(vec![MapChange::SetReplication { replication: 1 }]);
        assert!(self::plan(&view, &lone).risks()[0].starts_with("there is one copy of everything then"));
    }

    #[test]
    fn a_replaced_node_sends_its_place_to_nobody_else() {
        let view = cluster(3, 256);
        let plan = plan(&view, &Question::Change(replaced_by_newcomer(&view, node(2))));
        let held = view.table.rows.iter().filter(|row| row.holders.contains(&node(2))).count();
        assert_eq!(plan.copies(), held);
    }
}
