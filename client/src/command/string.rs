//! Strings: bytes, text and numbers under a key.

use std::time::{Duration, SystemTime};

use bytes::Bytes;

use super::time::{Millis, UnixMillis};
use crate::args::ToArgs;

commands! {
    /// The value of a key, `None` if it has none.
    ///
    /// [`Bytes`] share memory with the connection's read buffer: what is kept for long is better read as `Vec<u8>`.
    fn get<T>(key) -> Option<T> => ["GET", key];
    /// Gives a key a value; an old one, of whatever type, and its expiry are gone.
    /// When this returns `Ok`, the value survives the loss of any R-1 nodes, while all copies are in place.
    fn set(key, value) -> () => ["SET", key, value];
    /// Gives a key a value under conditions, or with an expiry; false if a condition was not met.
    fn set_with(key, value, options: SetOptions) -> bool => ["SET", key, value, options];
    /// Gives a key a value and returns the one before.
    fn getset<T>(key, value) -> Option<T> => ["SET", key, value, "GET"];
    /// The value of a key, which is deleted.
    fn getdel<T>(key) -> Option<T> => ["GETDEL", key];
    /// The value of a key, whose expiry changes.
    fn getex<T>(key, options: GetExOptions) -> Option<T> => ["GETEX", key, options];
    /// The values of several keys, in their order. Each slot is read at its own moment.
    fn mget<T>(keys: impl ToArgs) -> Vec<Option<T>> => ["MGET", keys];
    /// Gives several keys values. Atomic for keys of one slot only; when it fails, some may be set.
    fn mset(pairs: impl ToArgs) -> () => ["MSET", pairs];
    /// Gives several keys of one slot values if none of them exists; true if it did.
    fn msetnx(pairs: impl ToArgs) -> bool => ["MSETNX", pairs];
    /// Adds bytes to the end of a value; its new length.
    fn append(key, value) -> u64 => ["APPEND", key, value];
    /// The length of a value in bytes, 0 if there is none.
    fn strlen(key) -> u64 => ["STRLEN", key];
    /// The bytes from `start` to `end`, both included; negative positions count from the end.
    fn getrange(key, start: i64, end: i64) -> Bytes => ["GETRANGE", key, start, end];
    /// Overwrites a part of a value from an offset on; its new length.
    fn setrange(key, offset: u64, value) -> u64 => ["SETRANGE", key, offset, value];
    /// Adds one to the integer in a key (0 if it has none); the sum.
    /// When the answer is lost, it is not added twice but told as an unknown outcome; so with all that count.
    fn incr(key) -> i64 => ["INCR", key];
    /// Adds to the integer in a key; the sum.
    fn incrby(key, by: i64) -> i64 => ["INCRBY", key, by];
    /// Subtracts one from the integer in a key; what is left.
    fn decr(key) -> i64 => ["DECR", key];
    /// Subtracts from the integer in a key; what is left.
    fn decrby(key, by: i64) -> i64 => ["DECRBY", key, by];
    /// Adds to the number in a key; the sum.
    fn incrbyfloat(key, by: f64) -> f64 => ["INCRBYFLOAT", key, by];
    /// The longest common subsequence of two values, whose keys lie in one slot.
    fn lcs(first, second) -> Bytes => ["LCS", first, second];
}

options! {
    /// Conditions and expiry of [`set_with`](crate::Client::set_with).
    ///
    /// ```no_run
    /// # async fn example(client: korum_client::Client) -> Result<(), korum_client::Error> {
    /// use korum_client::SetOptions;
    /// use std::time::Duration;
    ///
    /// let lock = SetOptions::new().if_missing().expires_in(Duration::from_secs(10));
    /// let is_ours = client.set_with("lock:report", "worker-7", lock).await?;
    /// # Ok(())
    /// # }
    /// ```
    SetOptions {
        /// Only if the key does not exist.
        if_missing => ["NX"];
        /// Only if the key exists.
        if_exists => ["XX"];
        /// The key goes after this time, in whole milliseconds.
        expires_in(after: Duration) => ["PX", Millis(after)];
        /// The key goes at this moment.
        expires_at(moment: SystemTime) => ["PXAT", UnixMillis(moment)];
        /// The key goes when it would have gone before.
        keep_ttl => ["KEEPTTL"];
    }
}

options! {
    /// The new expiry of [`getex`](crate::Client::getex).
    GetExOptions {
        /// The key goes after this time, in whole milliseconds.
        expires_in(after: Duration) => ["PX", Millis(after)];
        /// The key goes at this moment.
        expires_at(moment: SystemTime) => ["PXAT", UnixMillis(moment)];
        /// The key stays.
        persist => ["PERSIST"];
    }
}
