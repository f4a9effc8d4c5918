//! The commands with a cursor, against a model that walks index by index.

use crate::{TYPES, shown};
use proptest::prelude::*;
use std::collections::BTreeMap;
use tessera_datatype::test_host::TestHost;

#[derive(Default)]
struct Model {
    elements: BTreeMap<u64, u32>,
    cursor: u64,
}

impl Model {
    fn len(&self) -> u64 {
        self.elements.keys().next_back().map_or(0, |last| last + 1)
    }

    /// The elements from an index downward, around and around.
    fn down_from(&self, start: u64) -> impl Iterator<Item = Option<u32>> {
        let indexes = (0..=start).rev().chain((0..self.len()).rev().cycle());
        indexes.map(|index| self.elements.get(&index).copied())
    }

    fn newest(&self) -> u64 {
        if self.cursor == 0 { self.len().saturating_sub(1) } else { self.cursor - 1 }
    }

    fn ring(&mut self, size: u64, value: u32) {
        let len = self.len();
        if size < len || size > len && self.cursor > 0 && self.cursor < len {
            let newest = self.down_from(self.newest() % len).take(size.min(len) as usize);
            let kept: Vec<u32> = newest.map_while(|it| it).collect();
            self.cursor = kept.len() as u64;
            self.elements = (0..).zip(kept.into_iter().rev()).collect();
        }
        self.cursor %= size;
        self.insert(value);
    }

    fn insert(&mut self, value: u32) {
        self.elements.insert(self.cursor, value);
        self.cursor += 1;
    }
}

proptest! {
    #[test]
    fn rings_inserts_and_gaps_mix(steps in prop::collection::vec((0..9, 1..12u64), 1..60)) {
        let mut host = TestHost::new(TYPES);
        let mut model = Model::default();
        for (value, (action, number)) in (0..).zip(steps) {
            let command = match action {
                0..5 => {
                    let size = if action == 0 { number } else { 6 };
                    model.ring(size, value);
                    format!("ARRING a {size} {value}")
                }
                5 | 6 => {
                    model.insert(value);
                    format!("ARINSERT a {value}")
                }
                7 => {
                    model.cursor = number - 1;
                    format!("ARSEEK a {}", number - 1)
                }
                _ => {
                    model.elements.remove(&(number - 1));
                    format!("ARDEL a {}", number - 1)
                }
            };
            host.line(&command);
            if model.elements.is_empty() {
                model.cursor = 0;
            }
            prop_assert_eq!(shown(&host.line("ARNEXT a")), format!(":{}", model.cursor));
            let count = model.elements.len();
            let last = model.down_from(model.newest()).take(count);
            let words = last.map(|it| it.map_or(" nil".to_owned(), |value| format!(" {value}")));
            let expected = format!("*{count}{}", words.collect::<String>());
            prop_assert_eq!(shown(&host.line("ARLASTITEMS a 99 REV")), expected);
        }
    }

    #[test]
    fn any_expression_is_refused_or_runs(pattern in r"[a-c\\(){}\[\]|*+?^$,:0-9ixQE#<-]{1,12}") {
        let mut host = TestHost::unchecked(TYPES);
        host.line("ARSET a 0 abc");
        let reply = shown(&host.line(&format!("ARGREP a - + RE {pattern}")));
        prop_assert!(reply == "*0" || reply == "*1 :0" || reply.contains("regular expression"));
    }

    #[test]
    fn texts_that_look_like_numbers_read_back_unchanged(text in r"-?[0-9]{1,20}(\.[0-9]{0,8})?") {
        let mut host = TestHost::new(TYPES);
        host.line(&format!("ARSET a 0 {text}"));
        prop_assert_eq!(shown(&host.line("ARGET a 0")), text);
        host.check_values();
    }
}
