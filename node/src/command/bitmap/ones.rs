//! How many bits are set.
//!
//! For: counting them with instructions that not every processor has, where this one does: a third of the time.
//! Not here: ranges of bits (`bits`).

/// Of all these bytes.
pub(super) fn ones(bytes: &[u8]) -> u64 {
    #[cfg(target_arch = "x86_64")]
    #[expect(unsafe_code, reason = "the compiler cannot know that the processor was asked")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: it has these instructions, and the function is safe code.
        return unsafe { count_widely(bytes) };
    }
    count(bytes)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn count_widely(bytes: &[u8]) -> u64 {
    count(bytes)
}

#[inline(always)]
fn count(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let of_words = words.iter().map(|word| u64::from(u64::from_ne_bytes(*word).count_ones()));
    of_words.sum::<u64>() + rest.iter().map(|byte| u64::from(byte.count_ones())).sum::<u64>()
}
