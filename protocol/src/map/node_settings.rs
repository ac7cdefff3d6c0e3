//! Settings of nodes that hold for the whole cluster.
//!
//! For: `CONFIG SET … GLOBAL`: the value that every node has, whatever it was started with.
//! Not here: which settings there are and what they take (the node's `config`).
//!
//! Each is a setting of the map, its name behind `node `. A change names how many of them there were before, so that of
//! two at once one is made again, and none is made twice.

use super::apply::{Edit, check_settings, forbidden, outdated};
use super::{ClusterMap, Refusal, View};

/// What the names of these settings begin with.
pub const SETTING_NODE: &str = "node ";
/// The setting that counts the changes.
const SETTING_CHANGES: &str = "node-changes";
/// Longest name and value, bytes: every node keeps and compares them.
const NAME_BYTES_MAX: usize = 64;
const VALUE_BYTES_MAX: usize = 4096;

impl ClusterMap {
    /// The settings of nodes that hold for all of them, by name.
    pub fn node_settings(&self) -> impl Iterator<Item = (&str, &str)> {
        let from_here = self.settings.range(SETTING_NODE.to_owned()..);
        from_here.map_while(|(name, value)| Some((name.strip_prefix(SETTING_NODE)?, value.as_str())))
    }

    /// One of them.
    #[must_use]
    pub fn node_setting(&self, name: &str) -> Option<&str> {
        self.settings.get(&format!("{SETTING_NODE}{name}")).map(String::as_str)
    }

    /// How many times they were changed.
    #[must_use]
    pub fn node_setting_changes(&self) -> u64 {
        self.settings.get(SETTING_CHANGES).and_then(|text| text.parse().ok()).unwrap_or(0)
    }
}

/// Is it one of these settings?
pub(super) fn is_ours(name: &str) -> bool {
    name.starts_with(SETTING_NODE) || name == SETTING_CHANGES
}

/// All of these get their values, or lose them, if there were so many changes before.
pub(super) fn set(view: &View, seen: u64, values: &[(String, Option<String>)]) -> Result<Edit, Refusal> {
    let changes = view.map.node_setting_changes();
    if changes != seen {
        return Err(outdated(format!("settings were changed {changes} times, not {seen}")));
    }
    let mut map = view.map.clone();
    for (name, value) in values {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(forbidden(format!("the name of a setting has 1 to {NAME_BYTES_MAX} bytes")));
        }
        let setting = format!("{SETTING_NODE}{name}");
        match value {
            Some(value) if value.len() > VALUE_BYTES_MAX => {
                return Err(forbidden(format!("{name} may have at most {VALUE_BYTES_MAX} bytes")));
            }
            Some(value) => drop(map.settings.insert(setting, value.clone())),
            None => drop(map.settings.remove(&setting)),
        }
    }
    map.settings.insert(SETTING_CHANGES.to_owned(), (changes + 1).to_string());
    check_settings(&map)?;
    Ok(Edit::new(map, false))
}
