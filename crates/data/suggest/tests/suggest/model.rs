//! Random commands against a map that scores every string for every query.

use crate::TYPE;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::BTreeMap;
use tessera_collections::DoubleText;
use tessera_datatype::test_host::TestHost;

type Model = BTreeMap<Vec<u8>, f32>;

/// Few letters, so that strings collide. Some share their first byte, and one is half a character.
fn text(len: std::ops::Range<usize>) -> impl Strategy<Value = Vec<u8>> {
    let letters = ["a", "a", "b", "b", "A", "é", "É"].map(str::as_bytes);
    let letter = prop::sample::select([&letters[..], &[b"\xc3"]].concat());
    prop::collection::vec(letter, len).prop_map(|letters| letters.concat())
}

fn chars(text: &[u8]) -> Vec<char> {
    String::from_utf8_lossy(text).chars().collect()
}

fn folded(text: &[u8]) -> Vec<char> {
    chars(text).into_iter().flat_map(char::to_lowercase).collect()
}

/// The least Levenshtein distance between the prefix and a beginning of the text.
fn distance(prefix: &[char], text: &[char]) -> usize {
    let mut row: Vec<usize> = (0..=text.len()).collect();
    for wanted in prefix {
        let mut next = vec![row[0] + 1];
        for (at, letter) in text.iter().enumerate() {
            let replaced = row[at] + usize::from(letter != wanted);
            next.push(replaced.min(row[at + 1] + 1).min(next[at] + 1));
        }
        row = next;
    }
    row.into_iter().min().unwrap()
}

fn expected(model: &Model, prefix: &[u8], edits_max: usize, max: usize) -> Vec<u8> {
    let wanted = folded(prefix);
    let mut matches = Vec::new();
    for (text, &score) in model {
        let (letters, edits) = (chars(text), distance(&wanted, &folded(text)));
        let half = wanted.len().div_ceil(2);
        let is_equal = letters.len() == wanted.len() && letters[..half] == wanted[..half];
        let score = if is_equal { i32::MAX as f32 } else { score };
        let score = (f64::from(score) * (-2.0 * edits as f64).exp()) as f32;
        let gap = letters.len().abs_diff(prefix.len()) as f64;
        if edits <= edits_max {
            matches.push((text, (f64::from(score) / (1.0 + gap).sqrt()) as f32));
        }
    }
    matches.sort_by(|left, right| right.1.total_cmp(&left.1));
    matches.truncate(max);
    let mut reply = format!("*{}\r\n", 2 * matches.len()).into_bytes();
    for (text, score) in matches {
        for part in [text, DoubleText::default().format(score.into()).as_bytes()] {
            reply.extend([format!("${}\r\n", part.len()).as_bytes(), part, b"\r\n"].concat());
        }
    }
    reply
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn replies_follow_the_model(
        steps in prop::collection::vec((0..4, text(1..6), -3..3_i8, text(0..5), 1..9_usize), 0..80),
    ) {
        let (mut host, mut model) = (TestHost::new(&[TYPE]), Model::new());
        for (step, text, score, prefix, max) in steps {
            if step == 0 {
                let text = model.range(text.clone()..).nth(max % 2).map_or(&text, |it| it.0).clone();
                let reply = format!(":{}\r\n", u8::from(model.remove(&text).is_some()));
                prop_assert_eq!(host.run(&[b"FT.SUGDEL", b"k", &text]), reply.as_bytes());
            } else {
                let old = model.get(&text).filter(|_| step == 1).unwrap_or(&0.0);
                model.insert(text.clone(), old + f32::from(score));
                let score = score.to_string();
                let words = [b"FT.SUGADD", &b"k"[..], &text, score.as_bytes(), b"INCR"];
                let reply = host.run(&words[..if step == 1 { 5 } else { 4 }]);
                prop_assert_eq!(reply, format!(":{}\r\n", model.len()).into_bytes());
            }
            let count = max.to_string();
            let words =
                [b"FT.SUGGET", &b"k"[..], &prefix, b"WITHSCORES", b"MAX", count.as_bytes(), b"FUZZY"];
            for edits_max in [0, 1] {
                prop_assert_eq!(
                    host.run(&words[..6 + edits_max]).escape_ascii().to_string(),
                    expected(&model, &prefix, edits_max, max).escape_ascii().to_string()
                );
            }
        }
        host.check_values();
    }
}
