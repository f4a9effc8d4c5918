//! Each instruction set against the portable code, and that against plain arithmetic.

use proptest::prelude::*;

use super::*;
use crate::SharedIndex;

const ELEMENTS: [Element; 6] =
    [Element::F32, Element::F64, Element::F16, Element::BF16, Element::I8, Element::U8];

fn encode(element: Element, numbers: impl Iterator<Item = f64>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for number in numbers {
        let number = match element {
            Element::I8 => number.round(),
            Element::U8 => number.round() + 127.0,
            _ => number,
        };
        assert!(element.encode(number, &mut bytes));
    }
    bytes
}

fn check_codes(pairs: &[(i8, i8)]) {
    let mut a = vec![Line::default(); pairs.len().div_ceil(64)];
    let mut b = a.clone();
    for (at, &pair) in pairs.iter().enumerate() {
        (a[at / 64].0[at % 64], b[at / 64].0[at % 64]) = pair;
    }
    let expected: i32 = pairs.iter().map(|&(x, y)| i32::from(x) * i32::from(y)).sum();
    let sum_of_b = pairs.iter().map(|&(_, y)| i32::from(y)).sum();
    let differing: u32 = pairs.iter().map(|&(x, y)| (x ^ y).count_ones()).sum();
    for isa in Isa::available() {
        assert_eq!(isa.differing_bits(&a, &b), differing, "{isa:?}");
        assert_eq!(isa.dot_codes(&a, &b, sum_of_b), expected, "{isa:?}");
        let zero = vec![Line::default(); a.len()];
        let opposite: Vec<Line> = a.iter().map(|line| Line(line.0.map(|code| -code))).collect();
        let four = isa.dot_four_codes([&a, &zero, &opposite, &b], &b, sum_of_b);
        assert_eq!(four, [expected, 0, -expected, portable::dot_codes(&b, &b)], "{isa:?}");
    }
}

#[test]
fn the_largest_codes_do_not_overflow() {
    for pair in [(127, 127), (-127, 127), (127, -127), (-127, -127)] {
        check_codes(&vec![pair; SharedIndex::MAX_DIMENSION]);
    }
}

#[test]
fn every_finite_16_bit_float_survives_decoding_and_encoding() {
    for (element, exponent) in [(Element::F16, 0x7c00), (Element::BF16, 0x7f80)] {
        for bits in (0..=u16::MAX).filter(|bits| bits & exponent != exponent) {
            let number = decode(element, &bits.to_le_bytes(), 1.0)[0];
            assert_eq!(encode(element, [number.into()].into_iter()), bits.to_le_bytes());
        }
    }
    assert_eq!(decode(Element::F16, &[0x00, 0x3c, 0xff, 0xfb], 1.0), [1.0, -65_504.0]);
}

proptest! {
    #[test]
    fn codes_agree(pairs in prop::collection::vec((-127..=127i8, -127..=127i8), 1..400)) {
        check_codes(&pairs);
    }

    #[test]
    fn sums_agree(
        pairs in prop::collection::vec((-127.0..127.0, -127.0..127.0), 1..200),
        element in prop::sample::select(&ELEMENTS[..]),
        term in prop::sample::select(&[Term::Product, Term::SquaredDifference(0.5, 3.0)][..]),
        double: bool,
    ) {
        let a = encode(element, pairs.iter().map(|pair| pair.0));
        let b = encode(element, pairs.iter().map(|pair| pair.1));
        let plain = |(x, y): (f32, f32)| match term {
            Term::Product => f64::from(x) * f64::from(y),
            Term::SquaredDifference(p, q) => (f64::from(x) * p - f64::from(y) * q).powi(2),
        };
        let components = decode(element, &a, 1.0).into_iter().zip(decode(element, &b, 1.0));
        let terms: Vec<f64> = components.map(plain).collect();
        let tolerance = 1e-5 * (1.0 + terms.iter().map(|term| term.abs()).sum::<f64>());

        let sum = Sum { element, term, double };
        let portable = Isa(Kind::Portable).sum(sum, &a, &b);
        prop_assert!((portable - terms.iter().sum::<f64>()).abs() <= tolerance);
        for isa in Isa::available() {
            prop_assert_eq!(isa.sum(sum, &a, &b).to_bits(), portable.to_bits(), "{:?}", isa);
        }
    }
}
