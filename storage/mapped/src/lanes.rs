//! Compares the words of a cache line at once. Below level 3, the compiler does so one by one.

/// One bit for each word whose bits of `mask` are `wanted`. It has no branch to mispredict.
#[inline]
pub fn matching_words(words: &[u32; 15], wanted: u32, mask: u32) -> u32 {
    let from = |at: usize| {
        let four = [words[at], words[at + 1], words[at + 2], words[at + 3]];
        matching_four(four, wanted, mask) << at
    };
    from(0) | from(4) | from(8) | from(11)
}

#[cfg(target_arch = "x86_64")]
#[inline]
fn matching_four(words: [u32; 4], wanted: u32, mask: u32) -> u32 {
    use std::arch::x86_64::{
        __m128i, _mm_and_si128, _mm_castsi128_ps, _mm_cmpeq_epi32, _mm_movemask_ps, _mm_set1_epi32,
    };
    // SAFETY: every x86-64 processor has SSE2, and any 16 bytes are a valid vector.
    unsafe {
        let words = std::mem::transmute::<[u32; 4], __m128i>(words);
        let masked = _mm_and_si128(words, _mm_set1_epi32(mask.cast_signed()));
        let equal = _mm_cmpeq_epi32(masked, _mm_set1_epi32(wanted.cast_signed()));
        _mm_movemask_ps(_mm_castsi128_ps(equal)).cast_unsigned()
    }
}

#[cfg(not(target_arch = "x86_64"))]
#[inline]
fn matching_four(words: [u32; 4], wanted: u32, mask: u32) -> u32 {
    (0..4).fold(0, |bits, at| {
        bits | (u32::from(words[at] & mask == wanted) << at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_set_of_matching_words_is_found() {
        for bits in 0..1_u32 << 15 {
            let words = std::array::from_fn(|at| ((bits >> at) << 31) | bits);
            assert_eq!(matching_words(&words, 1 << 31, 0xFFFF_0000), bits);
        }
    }
}
