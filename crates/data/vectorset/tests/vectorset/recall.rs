//! The graph finds what a scan finds, also after changes and among duplicates.

use crate::{QUANTIZATIONS, TYPE, line, validate, value};
use tessera_datatype::test_host::TestHost;

const LEN: u64 = 3000;

/// The components of a point on a surface of 6 dimensions in a space of 64.
fn vector(seed: u64) -> String {
    let random = |seed: u64| {
        let mixed = (seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        ((mixed ^ mixed >> 31).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 56) as i64 - 128
    };
    let term = |at: u64, axis| random(at * 6 + axis) * random(1000 + seed * 6 + axis);
    (0..64).map(|at| format!(" {}", (0..6).map(|axis| term(at, axis)).sum::<i64>())).collect()
}

pub(crate) fn add(host: &mut TestHost, number: u64, seed: u64, options: &str) {
    add_vector(host, number, &vector(seed), options);
}

fn add_vector(host: &mut TestHost, number: u64, vector: &str, options: &str) {
    let attributes = format!(r#"{{"n":{number}}}"#);
    line(
        host,
        &format!("VADD k VALUES 64 {vector} e{number} EF 60 SETATTR {attributes} {options}"),
    );
}

/// Checks that nearly all of the results for 50 queries are as good as the tenth best.
#[track_caller]
fn check_recall(host: &mut TestHost, options: &str) {
    validate(value(host));
    let mut good = 0;
    for seed in 1_000_000..1_000_050 {
        let mut scores = |how: &str| -> Vec<f64> {
            let query = format!("VSIM k VALUES 64 {} WITHSCORES {options} {how}", vector(seed));
            line(host, &query).split(' ').filter_map(|word| word.parse().ok()).collect()
        };
        let least = scores("TRUTH")[9];
        good += scores("EF 30").iter().filter(|&&score| score >= least).count();
    }
    assert!(good >= 490, "{good} of 500");
}

#[test]
fn recall_holds_under_filters_and_after_updates_and_removals() {
    for quantization in QUANTIZATIONS {
        let mut host = TestHost::unchecked(&[TYPE]);
        (0..LEN).for_each(|number| add(&mut host, number, number, quantization));
        for options in ["", "FILTER .n%5==0", "FILTER .n%200==0"] {
            check_recall(&mut host, options);
        }
        (0..LEN).for_each(|number| add(&mut host, number, LEN + number, quantization));
        check_recall(&mut host, "");
        let full = value(&host).value().memory(1);
        for number in (0..LEN).filter(|number| number % 6 != 0) {
            line(&mut host, &format!("VREM k e{number}"));
        }
        check_recall(&mut host, "");
        assert!(value(&host).value().memory(1) < full / 4);
    }
}

#[test]
fn duplicates_and_zero_vectors_hide_nothing() {
    for quantization in QUANTIZATIONS {
        let mut host = TestHost::unchecked(&[TYPE]);
        for number in 0..2 * LEN {
            match number % 3 {
                0 => add_vector(&mut host, number, &" 0".repeat(64), quantization),
                1 => add(&mut host, number, number % 5, quantization),
                _ => add(&mut host, number, number, quantization),
            }
        }
        check_recall(&mut host, "");
        let twins = line(&mut host, "VSIM k ELE e1 COUNT 400 EPSILON 0.005");
        assert!(twins.starts_with("*400 "), "{}", &twins[..20]);
        for number in 0..LEN {
            line(&mut host, &format!("VREM k e{number}"));
        }
        check_recall(&mut host, "");
    }
}

#[test]
fn a_filter_gives_up_at_its_effort() {
    for len in [50, LEN] {
        let mut host = TestHost::unchecked(&[TYPE]);
        (0..len).for_each(|number| add(&mut host, number, number, ""));
        let query = format!("VSIM k ELE e1 FILTER .n%{}==0 FILTER-EF", len / 10);
        assert!(line(&mut host, &format!("{query} 1000")).starts_with("*10 "));
        assert!(!line(&mut host, &format!("{query} 1")).starts_with("*10 "));
    }
}

#[test]
fn a_set_of_equal_vectors_has_upper_layers() {
    let mut host = TestHost::unchecked(&[TYPE]);
    (0..100).for_each(|number| add(&mut host, number, 0, "M 8"));
    assert!(!line(&mut host, "VINFO k").contains("max-level :0"));
    assert!(line(&mut host, "VSIM k ELE e1 EF 10").starts_with("*10 "));
}

#[test]
fn a_vector_of_384_bytes_takes_at_most_650() {
    let mut host = TestHost::unchecked(&[TYPE]);
    for number in 0..LEN {
        let components = vector(number).repeat(6);
        line(&mut host, &format!("VADD k VALUES 384 {components} element:{number} EF 16"));
    }
    let bytes = value(&host).value().memory(0) / LEN as usize;
    assert!((384..=650).contains(&bytes), "{bytes}");
}
