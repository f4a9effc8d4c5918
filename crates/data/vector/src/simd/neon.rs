//! The kernel for NEON. Sums of floats need none, because the portable code is compiled to NEON.

use std::arch::aarch64::*;

use super::Line;

#[target_feature(enable = "neon")]
pub(super) fn dot_codes(a: &[Line], b: &[Line]) -> i32 {
    let mut sums = [vdupq_n_s32(0); 4];
    for (&a, &b) in a.iter().zip(b) {
        // SAFETY: both types are 64 bytes of plain integers.
        let [a, b] = unsafe { std::mem::transmute::<[Line; 2], [[int8x16_t; 4]; 2]>([a, b]) };
        for quarter in 0..4 {
            // No code is -128, and so two products fit into 16 bits.
            let low = vmull_s8(vget_low_s8(a[quarter]), vget_low_s8(b[quarter]));
            sums[quarter] = vpadalq_s16(sums[quarter], vmlal_high_s8(low, a[quarter], b[quarter]));
        }
    }
    vaddvq_s32(vaddq_s32(vaddq_s32(sums[0], sums[1]), vaddq_s32(sums[2], sums[3])))
}
