//! What is said between nodes, and what stands on their disks, keeps its form.
//!
//! `formats.txt` lists all types that are written by `peer::wire`, as serde sees them. Nodes of earlier releases read them
//! too, so it may only grow:
//!
//! - A variant may be added at the end of an enum. It is said only on connections of a version that knows it
//!   (`peer::frame::VERSION`), and a change of the map with it is proposed only when all nodes know it.
//! - A field may not be added, nor anything renamed in order: bincode writes no names. It needs a new type, and a new version.
//!
//! After such an addition `KORUM_WRITE=1 cargo test -p korum-protocol --test formats` writes the file anew.

use std::fmt::Write;
use std::path::Path;

use korum_protocol::map::{ClusterMap, Liveness, LossPolicy, MapChange, Membership, Refusal};
use korum_protocol::peer::message::{
    CannotMeet, ControlReply, ControlRequest, HeartbeatReply, Hello, ProvenWelcome, Purpose, Rejection,
    Whereabouts,
};
use serde_reflection::{ContainerFormat, Samples, Tracer, TracerConfig};

#[test]
fn what_nodes_of_earlier_releases_read_is_as_it_was() {
    let (mut tracer, samples) = (Tracer::new(TracerConfig::default()), Samples::new());
    macro_rules! trace {
        ($($type:ty),*) => { $(tracer.trace_type::<$type>(&samples).expect(stringify!($type));)* };
    }
    trace!(
        Purpose,
        Rejection,
        Liveness,
        Membership,
        LossPolicy,
        Refusal,
        HeartbeatReply,
        CannotMeet,
        MapChange,
        Whereabouts
    );
    trace!(Hello, ProvenWelcome, ControlRequest, ControlReply, ClusterMap);
    let mut found = String::new();
    for (name, format) in tracer.registry().expect("all variants were seen") {
        if let ContainerFormat::Enum(variants) = format {
            writeln!(found, "{name}").expect("a string");
            for (number, variant) in variants {
                writeln!(found, "    {number} {}: {:?}", variant.name, variant.value).expect("a string");
            }
        } else {
            writeln!(found, "{name}: {format:?}").expect("a string");
        }
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats.txt");
    if std::env::var_os("KORUM_WRITE").is_some() {
        std::fs::write(&path, &found).expect("the file can be written");
    }
    let kept = std::fs::read_to_string(&path).expect("formats.txt");
    let changed = found.lines().zip(kept.lines()).find(|(found, kept)| found != kept);
    assert!(found == kept, "nodes of earlier releases would read this wrong: {changed:?}; see {}", file!());
}
