//! What follows from other settings, and what must fit together.
//!
//! For: completing and checking a config once all sources are read.
//! Not here: ranges of single values (`settings`).

use std::collections::HashSet;
use std::path::PathBuf;

use super::{AuthClients, CLUSTER_PORT_OFFSET, Config, ConfigError, PEER_PORT_OFFSET};

/// Under a memory limit there is by default one worker for so many bytes of it at most: each has pages and buffers of its own.
const THREAD_BYTES: u64 = 16 << 20;
/// But so many, if there are the cores.
const THREADS_MIN: u64 = 2;
/// The most that can be set: a guard against a slip of the hand.
pub(super) const THREADS_MAX: u64 = 1024;

/// Fills in what was not `given` (by flag name), from the rest and from `variable` (the environment).
pub fn complete(
    config: &mut Config,
    given: &HashSet<&'static str>,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<(), ConfigError> {
    let (network, tls) = (&mut config.network, &mut config.tls);
    if !given.contains("cluster-port") {
        network.cluster_port = offset(("port", network.port), "cluster-port", CLUSTER_PORT_OFFSET)?;
    }
    if !given.contains("tls-cluster-port") {
        tls.cluster_port = offset(("tls-port", tls.port), "tls-cluster-port", CLUSTER_PORT_OFFSET)?;
    }
    // The port by which the node is known.
    let main = if network.port == 0 { ("tls-port", tls.port) } else { ("port", network.port) };
    if !given.contains("peer-port") {
        network.peer_port = offset(main, "peer-port", PEER_PORT_OFFSET)?;
    }
    if !given.contains("announce-host") {
        let concrete = network.bind.iter().find(|address| !address.is_unspecified());
        network.announce_host = concrete.map(ToString::to_string).unwrap_or_default();
    }
    if !given.contains("dir") {
        config.storage.dir = default_dir(main.1, variable).ok_or_else(|| {
            ConfigError::Conflict(
                "no data directory: neither XDG_DATA_HOME nor HOME is set; give --dir".to_owned(),
            )
        })?;
    }
    if !given.contains("threads") {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        config.limits.threads = default_threads(cores, config.limits.maxmemory);
    }
    Ok(())
}

/// With a limit of so many bytes; 0 is none.
pub(super) fn default_threads(cores: usize, limit: u64) -> u16 {
    let most = if limit == 0 { THREADS_MAX } else { (limit / THREAD_BYTES).clamp(THREADS_MIN, THREADS_MAX) };
    most.min(cores as u64) as u16
}

/// What follows from a port that is off is off too.
fn offset((base, port): (&'static str, u16), flag: &'static str, offset: u16) -> Result<u16, ConfigError> {
    if port == 0 {
        return Ok(0);
    }
    port.checked_add(offset).ok_or(ConfigError::PortTooHigh { flag, base, port, offset })
}

fn default_dir(port: u16, variable: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    // The XDG base directory specification: a relative path counts as unset.
    let absolute = |name: &str| variable(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let data = absolute("XDG_DATA_HOME").or_else(|| Some(absolute("HOME")?.join(".local/share")))?;
    Some(data.join("korum").join(port.to_string()))
}

/// Checks what single ranges cannot.
pub fn check(config: &Config) -> Result<(), ConfigError> {
    let conflict = |text: String| Err(ConfigError::Conflict(text));
    check_ports(config)?;
    check_tls(config)?;
    let timing = &config.timing;
    if timing.lease < timing.heartbeat * 2 {
        return conflict(format!(
            "lease ({:?}) must be at least two heartbeats ({:?} each): one lost heartbeat must not stop a node",
            timing.lease, timing.heartbeat
        ));
    }
    if timing.raft_election < timing.raft_heartbeat * 2 {
        return conflict(format!(
            "raft-election ({:?}) must be at least two raft-heartbeats ({:?} each)",
            timing.raft_election, timing.raft_heartbeat
        ));
    }
    if timing.confirm_window < timing.raft_heartbeat * 2 || timing.confirm_window >= timing.lease {
        return conflict(format!(
            "confirm-window ({:?}) must be at least two raft-heartbeats ({:?} each) and shorter than the lease ({:?})",
            timing.confirm_window, timing.raft_heartbeat, timing.lease
        ));
    }
    Ok(())
}

fn check_ports(config: &Config) -> Result<(), ConfigError> {
    let (network, tls) = (&config.network, &config.tls);
    if network.port == 0 && tls.port == 0 {
        return Err(ConfigError::Conflict("port and tls-port are both 0: give one of them".to_owned()));
    }
    let ports = [
        ("port", network.port),
        ("cluster-port", network.cluster_port),
        ("peer-port", network.peer_port),
        ("http-port", network.http_port),
        ("tls-port", tls.port),
        ("tls-cluster-port", tls.cluster_port),
    ];
    for (at, (flag, port)) in ports.iter().enumerate().filter(|(_, (_, port))| *port != 0) {
        if let Some((other, _)) = ports[..at].iter().find(|(_, other)| other == port) {
            return Err(ConfigError::Conflict(format!(
                "{other} and {flag} are both {port}: they must differ"
            )));
        }
    }
    Ok(())
}

fn check_tls(config: &Config) -> Result<(), ConfigError> {
    let tls = &config.tls;
    let wants_authority = tls.cluster || tls.has_clients() && tls.auth_clients != AuthClients::No;
    let missing = [
        ("tls-cert-file", &tls.cert_file, tls.is_on(), "TLS needs a certificate"),
        ("tls-key-file", &tls.key_file, tls.is_on(), "TLS needs the key of the certificate"),
        (
            "tls-ca-cert-file",
            &tls.ca_cert_file,
            wants_authority,
            "certificates of clients and nodes are checked by those of authorities (tls-auth-clients no asks clients for none)",
        ),
    ];
    match missing.iter().find(|(_, file, is_wanted, _)| *is_wanted && file.as_os_str().is_empty()) {
        Some((flag, _, _, why)) => Err(ConfigError::Conflict(format!("{why}: give --{flag}"))),
        None => Ok(()),
    }
}
