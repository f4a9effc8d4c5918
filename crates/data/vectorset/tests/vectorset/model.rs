//! Random writes against a map, and against a replica that keeps loading its saved form.

use crate::{QUANTIZATIONS, TYPE, host_with, line, load, saved, validate, value};
use proptest::prelude::*;
use std::collections::BTreeMap;
use tessera_datatype::test_host::TestHost;

/// A kind of write, the number of an element, and a vector. Many vectors are equal or zero.
type Step = (u8, u8, [i8; 3]);

fn steps() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec((0..10_u8, 0..120_u8, prop::array::uniform3(-2..=2_i8)), 0..400)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_set_follows_a_map_and_its_replica_has_the_same_graph(
        steps in steps(),
        quantization in prop::sample::select(&QUANTIZATIONS[..]),
        m in prop::sample::select(&[4, 16, 40][..]),
    ) {
        let mut host = TestHost::unchecked(&[TYPE]);
        let mut replica = TestHost::unchecked(&[TYPE]);
        // Each element has its attributes, and what VEMB gives for its vector in a set of its own.
        let mut model = BTreeMap::<String, (String, String)>::new();
        for (at, (kind, number, [x, y, z])) in steps.into_iter().enumerate() {
            let name = format!("e{number}");
            let existed = model.contains_key(&name);
            let command = match kind {
                0..6 => {
                    let rest = format!("VALUES 3 {x} {y} {z} {name} {quantization} M {m} EF 9");
                    line(&mut host, &format!("VADD alone {rest}"));
                    let entry = model.entry(name.clone()).or_insert(("$-1".into(), String::new()));
                    entry.1 = line(&mut host, &format!("VEMB alone {name}"));
                    host.keys.remove(&b"alone"[..]);
                    format!("VADD k {rest}")
                }
                6 => {
                    model.entry(name.clone()).and_modify(|entry| entry.0 = format!("a{x}"));
                    format!("VSETATTR k {name} a{x}")
                }
                _ => {
                    model.remove(&name);
                    format!("VREM k {name}")
                }
            };
            let expected = format!(":{}", u8::from(existed != (kind < 6)));
            prop_assert_eq!(line(&mut host, &command), expected, "{}", command);
            line(&mut replica, &command);
            if at % 16 == 0 && !model.is_empty() {
                validate(value(&host));
                let items = saved(value(&replica));
                prop_assert!(items == saved(value(&host)), "the graphs differ");
                replica = host_with(load(&items).unwrap());
            }
        }
        host.check_values();
        let names = model.keys().fold(format!("*{}", model.len()), |all, it| all + " " + it);
        prop_assert_eq!(line(&mut host, "VRANGE k - +"), names);
        for (name, (attributes, vector)) in model {
            prop_assert_eq!(line(&mut host, &format!("VGETATTR k {name}")), attributes);
            prop_assert_eq!(line(&mut host, &format!("VEMB k {name}")), vector);
        }
    }
}
