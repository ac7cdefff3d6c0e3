//! Members by chance.

use super::Layout;
use crate::command::sample::{Sample, open_one};
use crate::command::{Call, SYNTAX_ERROR};
use crate::store::SortedSet;

/// `ZRANDMEMBER key [count [WITHSCORES]]`
pub fn zrandmember(call: &mut Call<'_>) {
    call.answer(|call| {
        let asked = match call.args.get(2) {
            None => None,
            Some(count) => {
                let asked = Sample::parse(count, call.args.get(3), "withscores")?;
                if call.args.len() > 4 {
                    return Err(SYNTAX_ERROR.into());
                }
                Some(asked)
            }
        };
        let (sample, with_scores) = asked.unwrap_or((Sample::Repeated(1), false));
        let layout = Layout::of(&call.reply, with_scores);
        sample.answer::<SortedSet>(
            call,
            move |size, reply| if asked.is_some() { layout.open(reply, size) } else { open_one(size, reply) },
            move |set, index, reply| {
                if let Some((member, score)) = set.nth(index) {
                    layout.member(reply, member, score);
                }
            },
        )
    });
}
