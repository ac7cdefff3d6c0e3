//! Rust values become arguments.
//!
//! For: [`Args`], the arguments of a command in the form in which they travel; [`ToArgs`], which says
//! how a value is written into them.
//! Not here: what a command is (`request`), answers (`reply`).

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use korum_protocol::resp::reply::encode_header;
use smallvec::SmallVec;

/// Room before the first argument for the header, which is known last: `*`, a number, `\r\n`.
const HEADER_BYTES: usize = 16;

/// Arguments, encoded as they travel. Who implements [`ToArgs`] writes into one.
#[derive(Clone, Debug)]
pub struct Args {
    bytes: BytesMut,
    /// Where each argument stands in `bytes`.
    places: SmallVec<[Range<usize>; 6]>,
}

impl Default for Args {
    fn default() -> Self {
        Self::new()
    }
}

impl Args {
    /// No arguments yet.
    #[must_use]
    pub fn new() -> Self {
        let mut bytes = BytesMut::with_capacity(128);
        bytes.resize(HEADER_BYTES, 0);
        Self { bytes, places: SmallVec::new() }
    }

    /// Adds one argument.
    pub fn push(&mut self, arg: &[u8]) {
        self.bytes.reserve(arg.len() + 24);
        encode_header(b'$', arg.len(), &mut self.bytes);
        let start = self.bytes.len();
        self.bytes.extend_from_slice(arg);
        self.bytes.extend_from_slice(b"\r\n");
        self.places.push(start..start + arg.len());
    }

    /// Adds the arguments of a value; to be chained.
    #[must_use]
    pub fn with(mut self, args: impl ToArgs) -> Self {
        args.write(&mut self);
        self
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// True if there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// One after the other.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.places.iter().map(|place| &self.bytes[place.clone()])
    }

    pub(crate) fn view(&self) -> korum_protocol::resp::Args<'_> {
        korum_protocol::resp::Args::new(&self.bytes, &self.places)
    }

    /// The whole request, its header in front.
    pub(crate) fn into_request(mut self) -> Bytes {
        let mut header = BytesMut::with_capacity(HEADER_BYTES);
        encode_header(b'*', self.places.len(), &mut header);
        let start = HEADER_BYTES - header.len();
        self.bytes[start..HEADER_BYTES].copy_from_slice(&header);
        self.bytes.freeze().slice(start..)
    }
}

/// A value that is any number of arguments: one, a list of them, a list of pairs, a map.
///
/// Implement it, and [`ToArg`], for types of your own:
///
/// ```
/// use korum_client::{Args, ToArg, ToArgs};
///
/// struct UserId(u64);
///
/// impl ToArgs for UserId {
///     fn write(&self, args: &mut Args) {
///         args.push(format!("user:{}", self.0).as_bytes());
///     }
/// }
///
/// impl ToArg for UserId {}
/// ```
pub trait ToArgs {
    /// Adds the arguments, in order.
    fn write(&self, args: &mut Args);
}

/// A value that is exactly one argument: bytes, text, a number.
pub trait ToArg: ToArgs {}

macro_rules! one_argument {
    ($($type:ty: $self:ident => $bytes:expr;)*) => {$(
        impl ToArgs for $type {
            fn write(&$self, args: &mut Args) {
                args.push($bytes);
            }
        }

        impl ToArg for $type {}
    )*};
}

macro_rules! integers {
    ($($type:ty)*) => {$(
        impl ToArgs for $type {
            fn write(&self, args: &mut Args) {
                args.push(itoa::Buffer::new().format(*self).as_bytes());
            }
        }

        impl ToArg for $type {}
    )*};
}

one_argument! {
    str: self => self.as_bytes();
    String: self => self.as_bytes();
    [u8]: self => self;
    Vec<u8>: self => self;
    Bytes: self => self;
    f32: self => self.to_string().as_bytes();
    f64: self => self.to_string().as_bytes();
}

// Not `u8`: a list of those is bytes.
integers!(i8 i16 u16 i32 u32 i64 u64 i128 u128 isize usize);

impl<const N: usize> ToArgs for [u8; N] {
    fn write(&self, args: &mut Args) {
        args.push(self);
    }
}

impl<const N: usize> ToArg for [u8; N] {}

/// Ways to hold a value: as the value itself.
macro_rules! held {
    ($($type:ty)*) => {$(
        impl<T: ToArgs + ?Sized> ToArgs for $type {
            fn write(&self, args: &mut Args) {
                T::write(self, args);
            }
        }

        impl<T: ToArg + ?Sized> ToArg for $type {}
    )*};
}

held!(&T Box<T> Arc<T>);

/// No argument.
impl ToArgs for () {
    fn write(&self, _: &mut Args) {}
}

/// Arguments that stand ready, as those of an option.
impl ToArgs for Args {
    fn write(&self, args: &mut Args) {
        self.iter().for_each(|arg| args.push(arg));
    }
}

impl<T: ToArgs> ToArgs for Option<T> {
    fn write(&self, args: &mut Args) {
        self.iter().for_each(|arg| arg.write(args));
    }
}

/// A pair: field and value, score and member.
impl<A: ToArg, B: ToArg> ToArgs for (A, B) {
    fn write(&self, args: &mut Args) {
        self.0.write(args);
        self.1.write(args);
    }
}

/// Three that belong together: longitude, latitude and member.
impl<A: ToArg, B: ToArg, C: ToArg> ToArgs for (A, B, C) {
    fn write(&self, args: &mut Args) {
        self.0.write(args);
        self.1.write(args);
        self.2.write(args);
    }
}

/// Collections: their items in order.
macro_rules! many_arguments {
    ($([$($generic:tt)*] $type:ty;)*) => {$(
        impl<$($generic)*> ToArgs for $type {
            fn write(&self, args: &mut Args) {
                self.iter().for_each(|item| item.write(args));
            }
        }
    )*};
}

many_arguments! {
    [T: ToArgs] [T];
    [T: ToArgs, const N: usize] [T; N];
    [T: ToArgs] Vec<T>;
    [T: ToArgs, S] HashSet<T, S>;
    [T: ToArgs] BTreeSet<T>;
}

impl<K: ToArg, V: ToArg, S> ToArgs for HashMap<K, V, S> {
    fn write(&self, args: &mut Args) {
        self.iter().for_each(|pair| pair.write(args));
    }
}

impl<K: ToArg, V: ToArg> ToArgs for BTreeMap<K, V> {
    fn write(&self, args: &mut Args) {
        self.iter().for_each(|pair| pair.write(args));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn text(args: impl ToArgs) -> Vec<String> {
        Args::new().with(args).iter().map(|arg| String::from_utf8_lossy(arg).into_owned()).collect()
    }

    #[test]
    fn values_are_written_as_redis_reads_them() {
        assert_eq!(text("a"), ["a"]);
        assert_eq!(text(b"raw"), ["raw"]);
        assert_eq!(text(vec![1u8, 2]).len(), 1, "bytes are one argument");
        assert_eq!(text([1, -2]), ["1", "-2"]);
        assert_eq!(text([("field", 1.5), ("other", 2.0)]), ["field", "1.5", "other", "2"]);
        assert_eq!(text(vec!["a".to_owned(), "b".to_owned()]), ["a", "b"]);
        assert_eq!(text(BTreeMap::from([("k", "v")])), ["k", "v"]);
        assert_eq!(text(f64::INFINITY), ["inf"]);
        assert!(text(None::<u64>).is_empty() && text(()).is_empty());
    }

    proptest! {
        #[test]
        fn a_request_reads_as_the_arguments_it_was_made_of(args in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..120), 0..20)) {
            let made = Args::new().with(&args);
            prop_assert_eq!(made.iter().map(<[u8]>::to_vec).collect::<Vec<_>>(), args.clone());
            let mut expected = BytesMut::new();
            korum_protocol::resp::decode::encode_request(&args, &mut expected);
            prop_assert_eq!(made.into_request(), expected.freeze());
        }
    }
}
