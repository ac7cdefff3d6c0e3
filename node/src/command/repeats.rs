//! Keys that count again for each item of a command.
//!
//! For: commands with many items. The key is looked at for each, which takes time. A copy of an earlier release is told it with
//! each: that needs room, and must fit into one message.
//! Not here: naming a key once (`replication::effect`), members that are not named (`removal`).

use korum_protocol::command::CommandId;
use korum_protocol::resp::Args;

use super::{Call, Stop, WHOLE_BYTES_MAX};
use crate::replication::effect::Reach;

const TOO_MUCH: &str = "ERR the length of the key times the number of items is over 512 MB; nothing was changed: send fewer at a time";
/// A command with no more arguments than these has few effects.
const FEW_ARGUMENTS: usize = 8;

/// Bytes of the key of a command, once for each of its items; 0 for one with few.
#[must_use]
#[inline]
pub(super) fn repeated_bytes(id: CommandId, args: &Args<'_>) -> usize {
    use CommandId::*;
    if args.len() <= FEW_ARGUMENTS {
        return 0;
    }
    let arguments_each = match id {
        SAdd | SRem | ZRem | LPush | RPush | LPushX | RPushX | HDel | HGetDel | HGetEx | HSetEx | HExpire
        | HPExpire | HExpireAt | HPExpireAt | HPersist => 1,
        HSet | HMSet | ZAdd => 2,
        GeoAdd => 3,
        _ => return 0,
    };
    args[1].len() * (args.len() / arguments_each)
}

fn adds(id: CommandId) -> bool {
    use CommandId::*;
    matches!(id, SAdd | LPush | RPush | LPushX | RPushX | HSet | HMSet | HSetEx | ZAdd | GeoAdd)
}

impl Call<'_> {
    /// Returns when the command may run, as far as that goes. One that only removes is not refused for lack of room.
    ///
    /// # Errors
    /// With the text of its reply.
    #[inline]
    pub fn room_for_repeats(&self, id: CommandId) -> Result<(), Stop> {
        match repeated_bytes(id, &self.args) {
            bytes if bytes == 0 || !self.effects.is_recording() => Ok(()),
            bytes if bytes > WHOLE_BYTES_MAX => Err(TOO_MUCH.into()),
            bytes if self.effects.reach == Reach::Nothing && adds(id) => self.room_for_whole(bytes),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::testing::{Bench, Within};
    use crate::store::limit::OUT_OF_MEMORY;

    #[test]
    fn for_copies_of_earlier_releases_a_long_key_needs_room_with_each_item_that_is_added() {
        let (mut bench, key) = (Bench::new(), "k".repeat(10_000));
        let items = |count: usize| (0..count).map(|item| format!(" {item}")).collect::<String>();
        bench.leeway = Some(Within::new(1_000_000));
        bench.expect(&[
            (&format!("sadd {key}{}", items(20)), ":20|"),
            (&format!("sadd {key}{}", items(100)), &format!("-{OUT_OF_MEMORY}|")),
            (&format!("srem {key}{}", items(100)), ":20|"),
        ]);
        bench.reach = Reach::Key;
        bench.expect(&[(&format!("sadd {key}{}", items(100)), ":100|")]);
    }

    #[test]
    fn copies_that_know_series_are_not_told_the_key_with_each_item() {
        let key = "k".repeat(1000);
        let items =
            |each: &str| (0..5000).map(|item| each.replace('#', &item.to_string())).collect::<String>();
        let lines = [
            format!("sadd s{key}{}", items(" m#")),
            format!("srem s{key}{}", items(" m#")),
            format!("zadd z{key}{}", items(" # a-member-with-a-long-name-#")),
            format!("zrem z{key}{}", items(" a-member-with-a-long-name-#")),
            format!("lpush l{key}{}", items(" #")),
            format!("hset h{key}{}", items(" f# v")),
            format!("hexpire h{key} 100 fields 5000{}", items(" f#")),
            format!("hdel h{key}{}", items(" f#")),
        ];
        for (reach, told) in [(Reach::Nothing, 5_000_000..6_000_000), (Reach::Key, 0..500_000)] {
            let mut bench = Bench::new();
            bench.reach = reach;
            for line in &lines {
                assert!(!bench.words(line).starts_with('-'));
                assert!(told.contains(&bench.told), "{reach:?} {}: {}", &line[..8], bench.told);
            }
        }
    }

    #[test]
    fn what_no_message_could_hold_is_refused() {
        let (name, items) = ("k".repeat(1 << 20), " 1".repeat(2000));
        for command in [format!("rpush {name}"), format!("hset {name}")] {
            assert_eq!(Bench::new().words(&format!("{command}{items}")), format!("-{TOO_MUCH}|"));
        }
    }
}
