//! The settings of a running node: what `CONFIG GET` shows and `CONFIG SET` changes.
//!
//! For: the config of this moment.
//! Not here: replies (`command::server`), the list of settings (`settings`), what a new value wants done
//! (`dispatch::settings`).
//! Next: `hot` has the numbers that workers read for every request.

mod hot;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock, RwLockReadGuard};

use arc_swap::{ArcSwap, Guard};
use korum_protocol::command::glob::matches_in_any_case;
use korum_protocol::id::NodeId;
use korum_protocol::map::ClusterMap;

use self::hot::Hot;
use super::parameter::{IMMUTABLE, Meaning, PARAMETERS, Parameter};
use super::rewrite;
use super::settings::{Kind, LOSS, SETTINGS, Setting};
use super::{Config, derive};
use crate::executor::lock;
use crate::net::tls::{self, Tls};

/// Eviction policies, in the order in which Redis lists them; [`Live::policy`] is an index into this.
pub const POLICIES: &[&str] = &[
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "noeviction",
];

/// The settings of a node. Shared by all threads.
pub struct Live {
    /// Taken by those who change anything, so that one change comes after the other.
    state: RwLock<State>,
    /// Held while the configuration file is written. Taken before `state`.
    saving: Mutex<()>,
    present: ArcSwap<Config>,
    hot: Hot,
    /// There if the node speaks TLS.
    tls: OnceLock<Arc<Tls>>,
    /// Held by those who let TLS follow the settings, while they read its files. Taken before `state`.
    renewing: Mutex<()>,
    /// `DEBUG SET-ACTIVE-EXPIRE 0` was said.
    no_active_expiry: AtomicBool,
}

struct State {
    /// What the node has for itself: from its start, and by `CONFIG SET`.
    own: Arc<Config>,
    /// The settings that the configuration file has to say: those that stood there at the start, and those that were
    /// set since.
    of_file: Arc<BTreeSet<&'static str>>,
    /// What holds for the whole cluster, by name; it wins over what the node has for itself.
    agreed: BTreeMap<String, String>,
    /// What was set of Redis' parameters that mean nothing here.
    idle: BTreeMap<&'static str, String>,
    /// What the map says of settings with which clusters and nodes begin.
    of_map: BTreeMap<&'static str, String>,
}

impl State {
    /// What the node has for itself, and what is set of what means nothing here, after this change.
    fn with(&self, found: &[(Named, &[u8])]) -> Result<(Config, BTreeMap<&'static str, String>), String> {
        let (mut own, mut idle) = (Config::clone(&self.own), self.idle.clone());
        for &(named, value) in found {
            let value = text(named, value)?;
            match named {
                Named::Setting(setting) if self.agreed.contains_key(setting.flag) => {
                    let name = setting.flag;
                    return Err(failed(
                        name,
                        &format!(
                            "it holds for the whole cluster: change it with CONFIG SET {name} … GLOBAL, or give each \
                             node its own value back with KORUM SET {name}"
                        ),
                    ));
                }
                Named::Setting(setting) => change(&mut own, setting, value)?,
                Named::Idle(parameter) => {
                    let present = idle.get(parameter.name).cloned();
                    let present = present.unwrap_or_else(|| (parameter.initial)(&own));
                    let value = parameter.meaning.read(value, &present);
                    idle.insert(parameter.name, value.map_err(|why| failed(parameter.name, &why))?);
                }
            }
        }
        fit_together(&own)?;
        Ok((own, idle))
    }

    /// What holds here, all in all, if the node has this for itself.
    fn effective(&self, own: &Config) -> Config {
        let mut config = own.clone();
        for (name, value) in &self.agreed {
            let setting = Setting::named(name).filter(|setting| setting.is_live);
            // A node of a later version may know more.
            if setting.is_none_or(|setting| setting.read(&mut config, value).is_err()) {
                tracing::warn!(
                    name,
                    value,
                    "this node does not understand a setting that holds for the whole cluster"
                );
            }
        }
        config
    }
}

/// What a name of `CONFIG` means.
#[derive(Clone, Copy)]
enum Named {
    Setting(&'static Setting),
    Idle(&'static Parameter),
}

impl Named {
    fn find(name: &str) -> Option<Self> {
        let parameter = Parameter::named(name);
        if let Some(Meaning::Same(name)) = parameter.map(|it| it.meaning) {
            return Setting::named(name).map(Self::Setting);
        }
        Setting::named(name).map(Self::Setting).or(parameter.map(Self::Idle))
    }

    fn name(self) -> &'static str {
        match self {
            Self::Setting(setting) => setting.flag,
            Self::Idle(parameter) => parameter.name,
        }
    }

    fn is_fixed(self) -> bool {
        match self {
            Self::Setting(setting) => !setting.is_live,
            Self::Idle(parameter) => parameter.meaning == Meaning::Fixed,
        }
    }
}

impl Live {
    /// The one name of what is called so, perhaps by Redis; `None` if nothing is.
    #[must_use]
    pub fn name_of(called: &str) -> Option<&'static str> {
        Named::find(called).map(Named::name)
    }

    /// The settings of a node that starts with `config`.
    #[must_use]
    pub fn new(config: &Config) -> Self {
        let config = Arc::new(config.clone());
        let (own, of_file) = (Arc::clone(&config), Arc::new(config.in_file.clone()));
        let live = Self {
            state: RwLock::new(State {
                own,
                of_file,
                agreed: BTreeMap::new(),
                idle: BTreeMap::new(),
                of_map: BTreeMap::new(),
            }),
            saving: Mutex::new(()),
            present: ArcSwap::new(Arc::clone(&config)),
            hot: Hot::default(),
            tls: OnceLock::new(),
            renewing: Mutex::new(()),
            no_active_expiry: AtomicBool::new(false),
        };
        live.hot.refresh(&config);
        live
    }

    /// From now on this follows the settings of TLS.
    pub fn speaks_tls(&self, tls: Arc<Tls>) {
        let _ = self.tls.set(tls);
    }

    /// Lets TLS take over what the settings say now, if the node speaks it. Waits for the disk.
    pub fn renew_tls(&self) {
        let _turn = lock(&self.renewing);
        self.follow_settings();
    }

    fn follow_settings(&self) {
        let failed = self.tls.get().and_then(|tls| tls.follow(&self.config().tls).err());
        if let Some(error) = failed {
            tracing::warn!(%error, "new connections with TLS get the old certificates");
        }
    }

    /// The config of this moment. To be looked at anew each time, and not kept.
    #[must_use]
    pub fn config(&self) -> Guard<Arc<Config>> {
        self.present.load()
    }

    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn value(&self, named: Named, config: &Config) -> String {
        match named {
            Named::Setting(setting) => {
                self.state().of_map.get(setting.flag).cloned().unwrap_or_else(|| setting.plain(config))
            }
            Named::Idle(parameter) => {
                self.state().idle.get(parameter.name).cloned().unwrap_or_else(|| (parameter.initial)(config))
            }
        }
    }

    /// Settings whose names match any of the patterns, by name. One that is named, not matched, is called as it was
    /// named. On the cluster port the node says that it is a cluster.
    #[must_use]
    pub fn get<'a>(
        &self,
        patterns: impl Iterator<Item = &'a [u8]> + Clone,
        on_cluster_port: bool,
    ) -> Vec<(Cow<'a, str>, String)> {
        let config = self.config();
        let names = SETTINGS.iter().map(|it| it.flag).chain(PARAMETERS.iter().map(|it| it.name));
        let mut wanted: Vec<&'static str> = names
            .filter(|name| patterns.clone().any(|pattern| matches_in_any_case(pattern, name.as_bytes())))
            .collect();
        wanted.sort_unstable();
        let shown = |name: &'static str| {
            let same = patterns.clone().find(|given| given.eq_ignore_ascii_case(name.as_bytes()));
            same.map_or(Cow::Borrowed(name), String::from_utf8_lossy)
        };
        wanted
            .into_iter()
            .filter_map(|name| match name {
                "cluster-enabled" if on_cluster_port => Some((shown(name), "yes".to_owned())),
                name => Some((shown(name), self.value(Named::find(name)?, &config))),
            })
            .collect()
    }

    /// Sets all of these or none, for this node; returns the names of the settings that changed. Waits for the disk when
    /// one of them is [of TLS](is_of_tls): its files must be good.
    ///
    /// # Errors
    /// The text of the error reply.
    pub fn set(&self, wanted: &[(&[u8], &[u8])]) -> Result<Vec<&'static str>, String> {
        let found = find_all(wanted)?;
        // Also when they are set to what they are: a file of the same name may be a new one.
        let Some(name) = found.iter().map(|(named, _)| named.name()).find(|name| is_of_tls(name)) else {
            return self.put(&found);
        };
        let _turn = lock(&self.renewing);
        // Before the state is held: a disk may be slow, and new maps wait for the state.
        let next = {
            let state = self.state();
            state.effective(&state.with(&found)?.0).tls
        };
        let taken = match self.tls.get() {
            Some(tls) => tls.set(&next),
            None => tls::check(&next, &self.config().tls),
        };
        taken.map_err(|why| failed(name, &why.to_string()))?;
        let changed = self.put(&found);
        if changed.is_err() {
            // Something was agreed meanwhile that forbids it.
            self.follow_settings();
        }
        changed
    }

    fn put(&self, found: &[(Named, &[u8])]) -> Result<Vec<&'static str>, String> {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        let (own, idle) = state.with(found)?;
        let mut of_file = BTreeSet::clone(&state.of_file);
        of_file.extend(found.iter().filter_map(|(named, _)| match named {
            Named::Setting(setting) => Some(setting.flag),
            Named::Idle(_) => None,
        }));
        (state.own, state.of_file, state.idle) = (Arc::new(own), Arc::new(of_file), idle);
        Ok(self.put_in_force(&state))
    }

    /// Settings with which clusters and nodes only begin are told as they are now, by the map in force at the node `me`.
    pub fn follow_map(&self, map: &ClusterMap, me: NodeId) {
        let weight = map.nodes.get(&me).map(|record| ("weight", record.weight.to_string()));
        let loss = LOSS.iter().find(|(_, policy)| *policy == map.loss_policy);
        let loss = loss.map(|(word, _)| ("loss-policy", (*word).to_owned()));
        let others =
            [("replication", map.replication.to_string()), ("partitions", map.partitions.to_string())];
        let of_map = others.into_iter().chain(weight).chain(loss).collect();
        if self.state().of_map != of_map {
            self.state.write().unwrap_or_else(PoisonError::into_inner).of_map = of_map;
        }
    }

    /// The names and values to agree on, so that these hold for the whole cluster.
    ///
    /// # Errors
    /// The text of the error reply.
    pub fn for_all(&self, wanted: &[(&[u8], &[u8])]) -> Result<Vec<(&'static str, String)>, String> {
        self.planned(wanted).map(|(_, values)| values)
    }

    /// Whether these could hold for the whole cluster, as far as this node can tell: the files of TLS are good here.
    /// Waits for the disk.
    ///
    /// # Errors
    /// The text of the error reply.
    pub fn check_for_all(&self, wanted: &[(&[u8], &[u8])]) -> Result<(), String> {
        let (config, values) = self.planned(wanted)?;
        let Some((name, _)) = values.iter().find(|(name, _)| is_of_tls(name)) else { return Ok(()) };
        fit_together(&config)?;
        let checked = match self.tls.get() {
            Some(tls) => tls.check(&config.tls),
            None => tls::check(&config.tls, &self.config().tls),
        };
        checked.map_err(|why| failed(name, &why.to_string()))
    }

    /// This node's config if these hold for the whole cluster, and what is to be agreed.
    fn planned(&self, wanted: &[(&[u8], &[u8])]) -> Result<(Config, Agreement), String> {
        let mut config = Config::clone(&self.config());
        let mut values = Vec::new();
        for (named, value) in find_all(wanted)? {
            match named {
                Named::Setting(setting) if setting.kind == Kind::Secret => {
                    return Err(failed(
                        setting.flag,
                        "passwords do not stand in the map: ACL SETUSER default >password is for the whole cluster",
                    ));
                }
                Named::Setting(setting) => {
                    change(&mut config, setting, text(named, value)?)?;
                    values.push((setting.flag, setting.plain(&config)));
                }
                Named::Idle(parameter) => return Err(failed(parameter.name, "it has no effect")),
            }
        }
        Ok((config, values))
    }

    /// Takes over what holds for the whole cluster now; returns the names of the settings that changed here. TLS follows
    /// with [`Live::renew_tls`].
    pub fn agree<'a>(&self, agreed: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<&'static str> {
        let mut state = self.state.write().unwrap_or_else(PoisonError::into_inner);
        state.agreed = agreed.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        self.put_in_force(&state)
    }

    fn put_in_force(&self, state: &State) -> Vec<&'static str> {
        let (before, config) = (self.present.load_full(), state.effective(&state.own));
        let is_changed = |setting: &&Setting| setting.plain(&config) != setting.plain(&before);
        let changed = SETTINGS.iter().filter(is_changed).map(|setting| setting.flag).collect();
        self.hot.refresh(&config);
        self.present.store(Arc::new(config));
        changed
    }

    /// Has the configuration file say what this node has for itself. Waits for the disk, and for whoever does the same at
    /// this moment.
    ///
    /// # Errors
    /// When the file cannot be read or written, or is not understood: it is what it was.
    pub fn save(&self) -> io::Result<()> {
        let _turn = lock(&self.saving);
        let (own, of_file) = {
            let state = self.state();
            (Arc::clone(&state.own), Arc::clone(&state.of_file))
        };
        rewrite::save(&own.file, |text| rewrite::changes(text, &own, &of_file))
    }

    /// Whether expired keys are removed in the background.
    pub fn expires_actively(&self) -> bool {
        !self.no_active_expiry.load(Relaxed)
    }

    /// Stops that, or goes on with it.
    pub fn set_active_expiry(&self, is_on: bool) {
        self.no_active_expiry.store(!is_on, Relaxed);
    }
}

/// Does a setting, however it is written, say something of TLS?
#[must_use]
pub fn is_of_tls(name: impl AsRef<[u8]>) -> bool {
    name.as_ref().get(..4).is_some_and(|start| start.eq_ignore_ascii_case(b"tls-"))
}

fn fit_together(config: &Config) -> Result<(), String> {
    derive::check(config).map_err(|conflict| format!("ERR CONFIG SET failed - {conflict}"))
}

/// Settings that are to hold for the whole cluster, and their values.
type Agreement = Vec<(&'static str, String)>;

/// What is named, as Redis looks at it: first all names, then all values.
fn find_all<'a>(wanted: &[(&[u8], &'a [u8])]) -> Result<Vec<(Named, &'a [u8])>, String> {
    let mut found: Vec<(Named, &[u8])> = Vec::with_capacity(wanted.len());
    for (name, value) in wanted {
        let shown = String::from_utf8_lossy(name);
        let Some(named) = Named::find(&shown) else {
            return Err(format!("ERR Unknown option or number of arguments for CONFIG SET - '{shown}'"));
        };
        if found.iter().any(|(other, _)| other.name() == named.name()) {
            return Err(failed(&shown, "duplicate parameter"));
        }
        if named.is_fixed() {
            return Err(failed(&shown, &why_fixed(named)));
        }
        found.push((named, value));
    }
    Ok(found)
}

/// Why a node does not take another value, and who does.
fn why_fixed(named: Named) -> String {
    let way = match named.name() {
        "replication" => "KORUM REPLICATION changes it for the whole cluster",
        "weight" => "KORUM WEIGHT changes it for a node",
        "loss-policy" => "KORUM SET changes it for the whole cluster",
        _ => return IMMUTABLE.to_owned(),
    };
    format!("{IMMUTABLE}: {way}")
}

fn text(named: Named, value: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(value).map_err(|_| failed(named.name(), "argument must be text"))
}

fn failed(name: &str, why: &str) -> String {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
}

fn change(config: &mut Config, setting: &Setting, value: &str) -> Result<(), String> {
    let text = match setting.kind {
        // The last one of a part counts.
        Kind::Parts if !value.is_empty() => format!("{} {value}", setting.plain(config)),
        _ => value.to_owned(),
    };
    let read = setting.read(config, &text);
    read.map_err(|allowed| failed(setting.flag, &allowed.refusal(value, setting.kind.unit_ms())))
}

#[cfg(test)]
mod tests;
