//! The replies of a primary that is replaced, and its successor's report.

use super::*;
use tessera_log::{Identity, ReplId, SecondId};
use tessera_slot::{Inheritance, LogName};

const OWN_LOG: LogName = LogName(0x1111_1111_1111_1111);

fn log(byte: u8) -> ReplId {
    ReplId::from_random([byte; 20])
}

/// A primary that has inherited a log up to offset 100.
fn promoted() -> Primary {
    let mut primary = Primary::leading(&[]);
    primary.set_role(SyncRole::Starting);
    let second = Some(SecondId { id: log(0x22), until: Offset(100) });
    primary.commit.note_identity(Identity { id: log(0x11), second });
    primary.confirm(0, &[1]);
    primary
}

/// A promoted primary with a reply for offset 200, which no lease covers.
fn holding() -> (Primary, HeldReplies) {
    holding_a(Held::Reply)
}

fn holding_a(kind: Held) -> (Primary, HeldReplies) {
    let mut primary = promoted();
    primary.ack(1, 100);
    primary.pass(500);
    primary.local.end = Offset(200);
    let mut held = HeldReplies::default();
    held.hold(kind, 0..5, Offset(200), primary.commit.generation);
    assert_eq!(release(&primary, &mut held), Release::Until(0));
    primary.pass(100);
    (primary, held)
}

fn release(primary: &Primary, held: &mut HeldReplies) -> Release {
    held.release(&primary.commit.gate(&primary.local), primary.local.now.0 * 1000, drop)
}

#[test]
fn a_reply_waits_while_a_long_command_delays_the_pause() {
    let (mut primary, mut held) = holding();
    primary.commit.set_pausing(true);
    primary.pass(30_000);
    assert_eq!(release(&primary, &mut held), Release::Until(0));
    primary.commit.set_pausing(false);
    primary.pass(10_000);
    assert_eq!(release(&primary, &mut held), Release::Failed);
}

#[test]
fn a_reply_leaves_only_if_the_successor_has_its_write_and_a_later_stamp() {
    // In this order: the log, its end, the process and the stamp that are echoed, the outcome.
    let cases = [
        (OWN_LOG, 200, (9, 10_501), Release::All),
        (OWN_LOG, 199, (9, 10_501), Release::Failed),
        (OWN_LOG, 200, (9, 10_500), Release::Failed),
        (OWN_LOG, 200, (8, 10_501), Release::Failed),
        (LogName(7), 200, (9, 10_501), Release::Until(0)),
    ];
    for (log, end, (run, stamp), expected) in cases {
        for knows_of_successor in [false, true] {
            let (mut primary, mut held) = holding();
            if knows_of_successor {
                primary.set_role(SyncRole::Starting);
                primary.set_role(SyncRole::Following(copy(1).node));
                assert_eq!(release(&primary, &mut held), Release::Until(0));
            }
            let echo = Some((RunToken(run), Millis(stamp)));
            let report = Inheritance { log, end: Offset(end), echo };
            primary.commit.note_inheritance(report, &primary.local);
            assert_eq!(release(&primary, &mut held), expected, "{report:?}");
        }
    }
}

#[test]
fn a_reply_fails_if_no_successor_reports() {
    let (mut primary, mut held) = holding();
    primary.set_role(SyncRole::Following(copy(1).node));
    primary.pass(CONFIG.timeout + 3900);
    assert_eq!(release(&primary, &mut held), Release::Until(0));
    primary.pass(100);
    assert_eq!(release(&primary, &mut held), Release::Failed);
    assert!(!primary.commit.awaits_successor());
}

#[test]
fn a_reply_waits_for_as_long_as_the_successor_promises_its_report() {
    let (mut primary, mut held) = holding();
    primary.set_role(SyncRole::Following(copy(1).node));
    for _ in 0..60 {
        primary.commit.expect_inheritance(primary.local.now);
        primary.pass(1000);
    }
    assert_eq!(release(&primary, &mut held), Release::Until(0));
    primary.pass(3000);
    assert_eq!(release(&primary, &mut held), Release::Failed);
}

#[test]
fn a_pop_needs_no_stamp_and_fails_only_if_the_successor_lacks_it() {
    for (end, expected) in [(200, Release::All), (199, Release::Failed)] {
        let (mut primary, mut held) = holding_a(Held::Pop);
        primary.pass(60_000);
        assert_eq!(release(&primary, &mut held), Release::Until(0));
        let report = Inheritance { log: OWN_LOG, end: Offset(end), echo: None };
        primary.commit.note_inheritance(report, &primary.local);
        assert_eq!(release(&primary, &mut held), expected);
    }
}

#[test]
fn without_a_report_a_pop_waits_until_its_node_resumes_or_needs_a_resync() {
    let successor = copy(1).node;
    let notice = Notice { committed: Offset(300), stamp: Millis(1), is_moving: false };
    for (ending, expected) in
        [("resumes", Release::All), ("resyncs", Release::Failed), ("off", Release::Failed)]
    {
        let (mut primary, mut held) = holding_a(Held::Pop);
        primary.set_role(SyncRole::Following(successor));
        primary.pass(60_000);
        assert_eq!(release(&primary, &mut held), Release::Until(0));
        match ending {
            "resyncs" => primary.commit.replace_log(Offset(300)),
            "off" => primary.set_role(SyncRole::Off),
            _ => {}
        }
        primary.commit.noticed(notice, successor, primary.local.now, Offset(300));
        assert_eq!(release(&primary, &mut held), expected, "{ending}");
    }
}

#[test]
fn an_inherited_log_is_reported_once_when_it_is_committed() {
    let mut primary = promoted();
    let DataCopy { node, incarnation } = copy(1);
    let inherited = SyncRequest::Inherited(LogName(0x2222_2222_2222_2222), Offset(100));
    for (offset, is_reported) in [(99, false), (100, true), (100, false)] {
        let (offset, stamp, run) = (Offset(offset), None, None);
        let ack = Acknowledgement {
            incarnation,
            offset,
            stamp,
            is_eligible: true,
            has_readers: false,
            run,
        };
        primary.commit.acknowledged(1, node, ack, &primary.local);
        let mut requests = Vec::new();
        primary.commit.look(&primary.local, &mut requests);
        assert_eq!(requests.contains(&inherited), is_reported, "{offset}");
    }
}
