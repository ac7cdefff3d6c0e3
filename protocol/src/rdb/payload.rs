//! Payloads of `DUMP`: one value with its type before it, version and checksum behind it.
//!
//! For: putting them together and taking them apart.
//! Not here: the value (`items`).
//!
//! ```text
//! payload = type 1 | value | version 2 (little-endian) | CRC-64 of all before 8 (little-endian)
//! ```

use super::form::{Form, is_known};
use super::string::take;
use super::walk::{Size, Walk};
use super::{RdbError, crc64};

/// Bytes behind the value.
pub const FOOTER_BYTES: usize = 10;

/// Appends version and checksum.
pub fn finish(out: &mut Vec<u8>, version: u16) {
    out.extend(footer(&[out], version));
}

/// Version and checksum, for a type and a value that lie in several `parts`.
#[must_use]
pub fn footer(parts: &[&[u8]], version: u16) -> [u8; FOOTER_BYTES] {
    let (version, mut footer) = (version.to_le_bytes(), [0; FOOTER_BYTES]);
    let checksum = parts.iter().copied().chain([&version[..]]).fold(0, crc64::extend);
    footer[..2].copy_from_slice(&version);
    footer[2..].copy_from_slice(&checksum.to_le_bytes());
    footer
}

/// A payload without its footer, and the version that stands there.
///
/// # Errors
/// [`RdbError::Footer`] when it is too short, damaged, or of a version that is not known.
pub fn checked(payload: &[u8]) -> Result<(&[u8], u16), RdbError> {
    let body = payload.len().checked_sub(FOOTER_BYTES).ok_or(RdbError::Footer)?;
    let footer = &payload[body..];
    let version = u16::from_le_bytes([footer[0], footer[1]]);
    if !is_known(version) || crc64::checksum(&payload[..body + 2]).to_le_bytes() != footer[2..] {
        return Err(RdbError::Footer);
    }
    Ok((&payload[..body], version))
}

/// The form of the value in a payload, and its bytes.
///
/// # Errors
/// As [`checked`]; [`RdbError::Content`] for a type that is not known.
pub fn value(payload: &[u8]) -> Result<(Form, &[u8]), RdbError> {
    let (mut body, version) = checked(payload)?;
    let code = take(&mut body, 1)?[0];
    Ok((Form::of(code, version).ok_or(RdbError::Content)?, body))
}

/// How much a payload says that it holds, without a look at its checksum or into any string; `None` if it is no value.
#[must_use]
pub fn size(payload: &[u8]) -> Option<Size> {
    let (body, footer) = payload.split_last_chunk::<FOOTER_BYTES>()?;
    let (&code, body) = body.split_first()?;
    let mut walk = Walk::new(Form::of(code, u16::from_le_bytes([footer[0], footer[1]]))?.parts());
    walk.pass(body).ok()?;
    Some(walk.size())
}
