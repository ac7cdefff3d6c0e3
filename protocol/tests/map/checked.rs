//! A map that comes from outside is checked before it is taken.

use korum_protocol::id::{Epoch, NodeId};
use korum_protocol::map::View;
use korum_protocol::map::check::check;

use crate::support::{admit, apply, cluster, join, mark_down};

#[test]
fn map_that_breaks_a_rule_is_not_taken() {
    let good = cluster(3, 64, 2, 0).map;
    assert!(View::checked(good.clone()).is_ok());
    let breaches: [fn(&mut korum_protocol::map::ClusterMap); 9] = [
        |map| map.partitions = u32::MAX,
        |map| map.partitions = 128,
        |map| map.replication = 0,
        |map| map.primary_since[3] = Epoch(1000),
        |map| map.indices.push(None),
        |map| map.indices.push(Some(NodeId(77))),
        |map| map.nodes.get_mut(&NodeId(2)).unwrap().weight = 2,
        |map| drop(map.holders.insert(0, [NodeId(77)].into_iter().collect())),
        |map| drop(map.holders.insert(64, [NodeId(1)].into_iter().collect())),
    ];
    for (number, breach) in breaches.into_iter().enumerate() {
        let mut bad = good.clone();
        breach(&mut bad);
        assert!(View::checked(bad).is_err(), "breach {number} went unseen");
    }
}

#[test]
fn map_survives_encoding_and_random_damage_never_panics() {
    let view = apply(&apply(&cluster(4, 64, 3, 1), &join(5)), &admit(5));
    let down = apply(&view, &mark_down(&view, NodeId(2)));
    let bytes = korum_protocol::peer::wire::encode(&down.map).to_vec();
    let back: korum_protocol::map::ClusterMap =
        korum_protocol::peer::wire::decode(&bytes).expect("it was encoded here");
    assert_eq!(View::checked(back).as_ref(), Ok(&down));
    // Every byte damaged once in several ways: refused, or a map that keeps every rule.
    for place in 0..bytes.len() {
        for damage in [0, 1, 0x40, 0xFB, 0xFF] {
            let mut bad = bytes.clone();
            bad[place] ^= damage;
            if let Ok(map) = korum_protocol::peer::wire::decode(&bad)
                && let Ok(view) = View::checked(map)
            {
                assert_eq!(check(&view), Ok(()));
            }
        }
    }
}
