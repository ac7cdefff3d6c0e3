//! Loops over many words, with instructions that not every processor has.
//!
//! For: using those where this one does, which takes half of the time or less.
//! Not here: the loops (`bitmap`, `hyperloglog`).

/// Runs `work`, which the compiler has made twice: only what is inlined into it gains, so mark it `#[inline(always)]`.
#[inline]
pub(super) fn widely<R>(work: impl FnOnce() -> R) -> R {
    #[cfg(target_arch = "x86_64")]
    #[expect(unsafe_code, reason = "the compiler cannot know that the processor was asked")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: it has these instructions, and the function is safe code.
        return unsafe { with_avx2(work) };
    }
    work()
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn with_avx2<R>(work: impl FnOnce() -> R) -> R {
    work()
}
