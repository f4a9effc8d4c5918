//! The inner loops of distances, for the best instruction set that the processor has.
//!
//! All instruction sets give the same results, bit for bit, so shards on different machines agree
//! on the order of documents. This is the only module of the crate with `unsafe` code.

#[cfg(target_arch = "aarch64")]
mod neon;
mod portable;
#[cfg(test)]
mod tests;
#[cfg(target_arch = "x86_64")]
mod x86;

use std::sync::LazyLock;

pub(crate) use portable::decode;

use crate::options::Element;

/// One cache line of 8-bit codes, each from -127 to 127.
#[derive(Clone, Copy)]
#[repr(C, align(64))]
pub(crate) struct Line(pub(crate) [i8; 64]);

impl Default for Line {
    fn default() -> Self {
        Line([0; 64])
    }
}

impl Line {
    /// The memory of some lines, which can also hold floats or bits.
    #[inline]
    pub(crate) fn bytes(lines: &[Line]) -> &[u8] {
        // SAFETY: a line is 64 initialized bytes without padding, and the lifetime is the same.
        unsafe { std::slice::from_raw_parts(lines.as_ptr().cast(), size_of_val(lines)) }
    }
}

/// The term that is added for each pair of components.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Term {
    Product,
    /// The components are first multiplied by these factors.
    SquaredDifference(f64, f64),
}

/// A sum over the components of two vectors.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sum {
    pub(crate) element: Element,
    pub(crate) term: Term,
    /// Asks for double precision, if the element type has the range to need it.
    pub(crate) double: bool,
}

/// An instruction set that this processor has. Only detection creates one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Isa(Kind);

#[derive(Clone, Copy, Debug)]
enum Kind {
    Portable,
    #[cfg(target_arch = "x86_64")]
    Avx2,
    #[cfg(target_arch = "x86_64")]
    Avx512,
    #[cfg(target_arch = "x86_64")]
    Avx512Vnni,
    #[cfg(target_arch = "aarch64")]
    Neon,
}

impl Isa {
    /// The instruction sets of this processor, the best last.
    fn available() -> Vec<Isa> {
        let mut found = vec![Isa(Kind::Portable)];
        #[cfg(target_arch = "x86_64")]
        if is_x86_feature_detected!("avx2") && is_x86_feature_detected!("popcnt") {
            found.push(Isa(Kind::Avx2));
            if is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512bw") {
                found.push(Isa(Kind::Avx512));
                if is_x86_feature_detected!("avx512vnni") {
                    found.push(Isa(Kind::Avx512Vnni));
                }
            }
        }
        #[cfg(target_arch = "aarch64")]
        if std::arch::is_aarch64_feature_detected!("neon") {
            found.push(Isa(Kind::Neon));
        }
        found
    }

    pub(crate) fn best() -> Isa {
        static BEST: LazyLock<Isa> =
            LazyLock::new(|| Isa::available().pop().unwrap_or(Isa(Kind::Portable)));
        *BEST
    }

    /// Computes `sum` for two vectors of the same length.
    pub(crate) fn sum(self, sum: Sum, a: &[u8], b: &[u8]) -> f64 {
        match self.0 {
            #[cfg(target_arch = "x86_64")]
            // SAFETY: `available` has detected AVX2.
            Kind::Avx2 => unsafe { x86::sum_avx2(sum, a, b) },
            #[cfg(target_arch = "x86_64")]
            // SAFETY: `available` has detected AVX-512 F and BW.
            Kind::Avx512 | Kind::Avx512Vnni => unsafe { x86::sum_avx512(sum, a, b) },
            _ => portable::sum(sum, a, b),
        }
    }

    /// The dot product of two codes of the same length. `sum_of_b` is the sum of `b`'s components.
    #[inline]
    #[cfg_attr(not(target_arch = "x86_64"), expect(unused_variables))]
    pub(crate) fn dot_codes(self, a: &[Line], b: &[Line], sum_of_b: i32) -> i32 {
        match self.0 {
            Kind::Portable => portable::dot_codes(a, b),
            #[cfg(target_arch = "x86_64")]
            // SAFETY: `available` has detected AVX2.
            Kind::Avx2 | Kind::Avx512 => unsafe { x86::dot_codes_avx2(a, b) },
            #[cfg(target_arch = "x86_64")]
            // SAFETY: `available` has detected AVX-512 F, BW and VNNI.
            Kind::Avx512Vnni => unsafe { x86::dot_codes_vnni(a, b, sum_of_b) },
            #[cfg(target_arch = "aarch64")]
            // SAFETY: `available` has detected NEON.
            Kind::Neon => unsafe { neon::dot_codes(a, b) },
        }
    }

    /// The number of bits in which two rows of the same length differ.
    #[inline]
    pub(crate) fn differing_bits(self, a: &[Line], b: &[Line]) -> u32 {
        match self.0 {
            #[cfg(target_arch = "x86_64")]
            // SAFETY: `available` has detected POPCNT.
            Kind::Avx2 | Kind::Avx512 | Kind::Avx512Vnni => unsafe { x86::differing_bits(a, b) },
            _ => portable::differing_bits(a, b),
        }
    }

    /// `dot_codes` of each of `rows` with `b`.
    #[inline]
    pub(crate) fn dot_four_codes(self, rows: [&[Line]; 4], b: &[Line], sum_of_b: i32) -> [i32; 4] {
        match self.0 {
            #[cfg(target_arch = "x86_64")]
            // SAFETY: `available` has detected AVX-512 F, BW and VNNI.
            Kind::Avx512Vnni => unsafe { x86::dot_four_codes_vnni(rows, b, sum_of_b) },
            _ => rows.map(|row| self.dot_codes(row, b, sum_of_b)),
        }
    }
}

/// Asks the processor to load the cache line at which `value` begins.
#[inline(always)]
pub(crate) fn prefetch<T>(value: &T) {
    let address = std::ptr::from_ref(value);
    #[cfg(target_arch = "x86_64")]
    // SAFETY: every x86-64 processor has SSE, and a prefetch has no effect on the program's state.
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(address.cast());
    }
    #[cfg(target_arch = "aarch64")]
    // SAFETY: a prefetch never faults, and has no effect on the program's state.
    unsafe {
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(nostack, readonly));
    }
    let _ = address;
}
