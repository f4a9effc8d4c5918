//! The kernels for AVX2 and AVX-512.

use std::arch::x86_64::*;

use super::{Line, Sum, portable};

#[target_feature(enable = "avx2")]
pub(super) fn sum_avx2(sum: Sum, a: &[u8], b: &[u8]) -> f64 {
    portable::sum(sum, a, b)
}

#[target_feature(enable = "avx512f,avx512bw")]
pub(super) fn sum_avx512(sum: Sum, a: &[u8], b: &[u8]) -> f64 {
    portable::sum(sum, a, b)
}

#[target_feature(enable = "popcnt")]
pub(super) fn differing_bits(a: &[Line], b: &[Line]) -> u32 {
    portable::differing_bits(a, b)
}

#[target_feature(enable = "avx2")]
pub(super) fn dot_codes_avx2(a: &[Line], b: &[Line]) -> i32 {
    let mut sums = _mm256_setzero_si256();
    for (&a, &b) in a.iter().zip(b) {
        // SAFETY: both types are 64 bytes of plain integers.
        let [a, b] = unsafe { std::mem::transmute::<[Line; 2], [[__m256i; 2]; 2]>([a, b]) };
        for half in 0..2 {
            // One factor must be unsigned, so its sign moves to the other. No code is -128, and so
            // two products fit into 16 bits.
            let signed = _mm256_sign_epi8(b[half], a[half]);
            let pairs = _mm256_maddubs_epi16(_mm256_abs_epi8(a[half]), signed);
            sums = _mm256_add_epi32(sums, _mm256_madd_epi16(pairs, _mm256_set1_epi16(1)));
        }
    }
    let four = _mm_add_epi32(_mm256_castsi256_si128(sums), _mm256_extracti128_si256::<1>(sums));
    let two = _mm_add_epi32(four, _mm_unpackhi_epi64(four, four));
    _mm_cvtsi128_si32(_mm_add_epi32(two, _mm_shuffle_epi32::<1>(two)))
}

#[target_feature(enable = "avx512f,avx512bw,avx512vnni")]
pub(super) fn dot_codes_vnni(a: &[Line], b: &[Line], sum_of_b: i32) -> i32 {
    let mut sums = _mm512_setzero_si512();
    for (&a, &b) in a.iter().zip(b) {
        // SAFETY: both types are 64 bytes of plain integers.
        let [a, b] = unsafe { std::mem::transmute::<[Line; 2], [__m512i; 2]>([a, b]) };
        // One factor must be unsigned, so 128 is added to it here and taken out below.
        sums = _mm512_dpbusd_epi32(sums, _mm512_xor_si512(a, _mm512_set1_epi8(i8::MIN)), b);
    }
    _mm512_reduce_add_epi32(sums) - 128 * sum_of_b
}

/// Four independent sums hide the latency of the multiplication, and share one reduction.
#[target_feature(enable = "avx512f,avx512bw,avx512vnni")]
pub(super) fn dot_four_codes_vnni(rows: [&[Line]; 4], b: &[Line], sum_of_b: i32) -> [i32; 4] {
    let mut sums = [_mm512_setzero_si512(); 4];
    let [w, x, y, z] = rows;
    for ((((&w, &x), &y), &z), &b) in w.iter().zip(x).zip(y).zip(z).zip(b) {
        // SAFETY: both types are 64 bytes of plain integers.
        let [rows @ .., b] =
            unsafe { std::mem::transmute::<[Line; 5], [__m512i; 5]>([w, x, y, z, b]) };
        for row in 0..4 {
            let unsigned = _mm512_xor_si512(rows[row], _mm512_set1_epi8(i8::MIN));
            sums[row] = _mm512_dpbusd_epi32(sums[row], unsigned, b);
        }
    }
    let [w, x, y, z] = sums;
    let wx = _mm512_add_epi32(_mm512_unpacklo_epi32(w, x), _mm512_unpackhi_epi32(w, x));
    let yz = _mm512_add_epi32(_mm512_unpacklo_epi32(y, z), _mm512_unpackhi_epi32(y, z));
    let all = _mm512_add_epi32(_mm512_unpacklo_epi64(wx, yz), _mm512_unpackhi_epi64(wx, yz));
    let half = _mm256_add_epi32(_mm512_castsi512_si256(all), _mm512_extracti64x4_epi64::<1>(all));
    let four = _mm_add_epi32(_mm256_castsi256_si128(half), _mm256_extracti128_si256::<1>(half));
    // SAFETY: both types are 16 bytes of plain integers.
    unsafe { std::mem::transmute(_mm_sub_epi32(four, _mm_set1_epi32(128 * sum_of_b))) }
}
