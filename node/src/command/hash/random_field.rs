//! Fields by chance.

use std::cell::OnceCell;

use korum_protocol::resp::ProtocolVersion;

use crate::command::sample::{Sample, open_one};
use crate::command::{Call, reply_item};
use crate::store::Hash;

/// `HRANDFIELD key [count [WITHVALUES]]`
pub fn hrandfield(call: &mut Call<'_>) {
    call.answer(|call| {
        // A word too many is not the option.
        let option = if call.args.len() > 4 { Some(&b""[..]) } else { call.args.get(3) };
        let asked = call.args.get(2).map(|count| Sample::parse(count, option, "withvalues")).transpose()?;
        let (sample, with_values) = asked.unwrap_or((Sample::Repeated(1), false));
        let in_pairs = with_values && call.reply.version() == ProtocolVersion::Resp3;
        let shown = OnceCell::new();
        sample.answer::<Hash>(
            call,
            move |size, reply| match asked {
                Some(_) => reply.array(if with_values && !in_pairs { 2 * size } else { size }),
                None => open_one(size, reply),
            },
            move |hash, index, reply| {
                let all_shown = || Vec::from_iter((0..hash.total()).filter(|&at| hash.nth(at).is_some()));
                let at = if hash.len() < hash.total() { shown.get_or_init(all_shown)[index] } else { index };
                let Some((field, value)) = hash.nth(at) else { return };
                if in_pairs {
                    reply.array(2);
                }
                reply.bulk(&field);
                if with_values {
                    reply_item(reply, value);
                }
            },
        )
    });
}
