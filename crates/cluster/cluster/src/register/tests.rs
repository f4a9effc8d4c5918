use super::*;
use crate::testing::id;

impl Content for u8 {
    fn to_text(&self) -> String {
        self.to_string()
    }

    fn parse(text: &str) -> Option<u8> {
        text.parse().ok()
    }
}

fn ids(bytes: &[u8]) -> Vec<NodeId> {
    bytes.iter().map(|byte| id(*byte)).collect()
}

/// A record of node 1, with the witnesses 1 to 3.
fn record(term: u64, version: u64) -> Record<u8> {
    let ballot = Ballot { term, node: id(1) };
    Record { ballot, version, content: 7, witnesses: ids(&[1, 2, 3]), joining: Vec::new() }
}

fn register(promised: u64, record: Record<u8>) -> Register<u8> {
    Register { promised: Ballot { term: promised, node: id(1) }, record: Some(record) }
}

#[test]
fn a_merge_keeps_the_higher_promise_and_the_newer_record_separately() {
    let mut own = register(5, record(1, 9));
    assert!(own.merge(&register(2, record(2, 1))));
    assert_eq!(own, register(5, record(2, 1)));
    assert!(!own.merge(&register(4, record(1, 10))));
}

#[test]
fn witnesses_change_through_a_record_that_needs_both_majorities() {
    let is_quorum =
        |record: &Record<u8>, nodes| record.is_quorum(&ids(nodes).into_iter().collect());
    let mut record = record(1, 1);
    record.approach(ids(&[3, 4, 5]));
    assert!(!is_quorum(&record, &[1, 2, 3]) && !is_quorum(&record, &[3, 4, 5]));
    assert!(is_quorum(&record, &[2, 3, 4]));
    record.approach(ids(&[1]));
    assert_eq!((&record.witnesses, record.joining.len()), (&ids(&[3, 4, 5]), 0));
}

#[test]
fn a_record_keeps_its_writer_as_the_last_witness() {
    let mut record = record(1, 1);
    assert_eq!([1, 2, 3, 4].map(|byte| record.forget(id(byte))), [true, true, true, false]);
    assert_eq!(record.witnesses, [id(1)]);
}

#[test]
fn only_a_possible_register_is_read() {
    let read = |register: &Register<u8>| Register::parse(&register.to_text(id(9)));
    let sound = register(3, record(2, 1));
    assert_eq!(read(&sound), Some((id(9), sound)));
    assert_eq!(read(&register(1, record(2, 1))), None, "the record exceeds the promise");
    for witnesses in [ids(&[]), ids(&[1, 1, 2]), ids(&[1, 2, 3, 4, 5, 6, 7, 8])] {
        assert_eq!(read(&register(2, Record { witnesses, ..record(2, 1) })), None);
    }
}
