//! The saved form, and large values.

use crate::{TYPE, ask, check};
use tessera_datatype::test_host::TestHost;
use tessera_datatype::{Item, ModuleId, Progress, STEP_BYTES};

/// Two strings in the layout of a version.
fn items(version: u16) -> Vec<Item<'static>> {
    let text = |text: &'static str| Item::Text(text.as_bytes().into());
    let mut items = vec![Item::Unsigned(2)];
    for (string, score, payload) in [("Pear\0", 3.0, "\0"), ("plum\0", 5.0, "blue\0")] {
        let entry = [text(string), Item::Double(score), text(payload), Item::Unsigned(0)];
        items.extend(entry.into_iter().take(2 + usize::from(version)));
    }
    items
}

#[test]
fn all_versions_load_and_version_1_is_written() {
    for (version, payload) in [(0, "nil"), (1, "blue"), (2, "blue")] {
        assert!((TYPE.loader.reads)(ModuleId::new("trietype0", version)));
        let value = (TYPE.loader.load)(version, items(version).into_iter().collect()).unwrap();
        assert_eq!(value.value().id(), ModuleId::new("trietype0", 1));
        let mut saved = Vec::new();
        value.value().save_all(&mut |item| saved.push(item.into_owned()));
        assert_eq!(saved == items(1), version > 0);
        let mut host = TestHost::new(&[TYPE]);
        host.keys.insert(b"k".to_vec(), value);
        let reply = format!("*6 plum 2.5 {payload} Pear 1.5 nil");
        check(&mut host, &format!("FT.SUGGET k p WITHSCORES WITHPAYLOADS => {reply}"));
    }
    assert!(!(TYPE.loader.reads)(ModuleId::new("trietype0", 3)));
}

#[test]
fn damaged_values_are_refused() {
    let empty = || Item::Text(b"".into());
    for (at, item) in [(0, Item::Unsigned(u64::MAX)), (0, Item::Unsigned(1)), (1, empty())] {
        let mut items = items(1);
        items[at] = item;
        assert!((TYPE.loader.load)(1, items.into_iter().collect()).is_err());
    }
}

#[test]
fn a_large_value_is_saved_in_steps_and_gives_its_memory_back() {
    let mut host = TestHost::unchecked(&[TYPE]);
    let memory = |host: &TestHost| host.keys[&b"k"[..]].value().memory(0);
    ask(&mut host, "FT.SUGADD k kept 1");
    let before = memory(&host);
    let deepest = (1..=255).map(|len| "a".repeat(len));
    let texts: Vec<_> = (0..20_000).map(|number| number.to_string()).chain(deepest).collect();
    for text in &texts {
        ask(&mut host, &format!("FT.SUGADD k {text} 1 PAYLOAD {text}"));
    }
    ask(&mut host, &format!("FT.SUGADD k 7 1 PAYLOAD {}", "x".repeat(3 * STEP_BYTES)));
    host.check_values();

    let (mut progress, mut has_more) = (Progress::default(), true);
    while has_more {
        let mut bytes = 0;
        let mut count = |item: Item<'_>| {
            bytes += if matches!(item, Item::Long(_)) { 0 } else { item.text_len() };
        };
        has_more = host.keys[&b"k"[..]].value().save(&mut progress, &mut count);
        assert!(bytes <= STEP_BYTES, "{bytes}");
    }

    assert!(memory(&host) > 1 << 20);
    for text in &texts {
        assert_eq!(ask(&mut host, &format!("FT.SUGDEL k {text}")), ":1");
    }
    assert_eq!(memory(&host), before);
}
