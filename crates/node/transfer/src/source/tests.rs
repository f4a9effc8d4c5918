//! The source's decisions, step by step.

use super::SourceOrder::{Ask, AskVoters, End, Enter, Hold, Reclaim, Say};
use super::by_epoch::LAST_CLAIM;
use super::word::Nonsense;
use super::*;

/// A source with the moment that it sees.
struct Fixture {
    source: SlotSource,
    view: SourceView,
}

impl Fixture {
    fn new() -> Fixture {
        let view = SourceView {
            now: Millis(100_000),
            holder: Holder::Here,
            is_committed: true,
            release: None,
            is_cancelled: false,
            lag: 0,
            may_pause: true,
            replied: None,
            // This reply never grows old.
            majority_replied: Some(Millis(u64::MAX)),
            silence: 60_000,
            may_lack: 1000,
            longest_hold: 5000,
            node_timeout: 2000,
        };
        let mut out = Vec::new();
        let source = SlotSource::new(view.now, &mut out);
        assert_eq!(out, [Say("ACK"), Enter(Phase::WaitingToSnapshot)]);
        Fixture { source, view }
    }

    /// Everything is sent, and the target wants the slots.
    fn replicating() -> Fixture {
        let mut fixture = Fixture::new();
        let sent = fixture.handle(SourceEvent::SnapshotSent);
        assert_eq!(sent, [Say("SNAPSHOT-EOF"), Enter(Phase::Replicating)]);
        assert_eq!(fixture.hear(TargetWord::Ack), []);
        fixture
    }

    /// The target is ready, and the voters have last answered just before that.
    fn asking_voters() -> Fixture {
        let mut fixture = Fixture::replicating();
        fixture.view.majority_replied = Some(fixture.view.now);
        fixture.pass(1);
        assert_eq!(fixture.get_ready(), [AskVoters]);
        fixture
    }

    fn paused() -> Fixture {
        let mut fixture = Fixture::replicating();
        assert_eq!(fixture.get_ready(), [Hold]);
        assert_eq!(fixture.handle(SourceEvent::Drained), [Say("PAUSED"), Enter(Phase::Paused)]);
        fixture
    }

    /// The release is written, and not committed yet.
    fn released() -> Fixture {
        let mut fixture = Fixture::paused();
        assert_eq!(fixture.hear(TargetWord::RequestFailover), [SourceOrder::Release]);
        fixture.view.release = Some(ReleaseProgress::Proposed);
        assert_eq!(fixture.handle(SourceEvent::Release(Release::Proposed)), []);
        fixture
    }

    /// The target may claim the slots.
    fn granted() -> Fixture {
        let mut fixture = Fixture::paused();
        assert_eq!(fixture.hear(TargetWord::RequestFailover), [SourceOrder::Release]);
        let granted = fixture.handle(SourceEvent::Release(Release::ByEpoch));
        assert_eq!(granted, [SourceOrder::Grant, Say("FAILOVER-GRANTED"), Enter(Phase::Granted)]);
        fixture
    }

    /// The target asks for the pause, and then shows that it has run all writes.
    fn get_ready(&mut self) -> Vec<SourceOrder> {
        let asked = self.hear(TargetWord::RequestPause);
        assert_eq!(asked, [Enter(Phase::WaitingToPause), Say("ACK")]);
        self.hear(TargetWord::Ack)
    }

    fn handle(&mut self, event: SourceEvent) -> Vec<SourceOrder> {
        let mut out = Vec::new();
        self.source.handle(event, &self.view, &mut out);
        out
    }

    fn hear(&mut self, word: TargetWord) -> Vec<SourceOrder> {
        self.handle(SourceEvent::Heard(word))
    }

    /// Time passes. Signs of life are left out.
    fn pass(&mut self, millis: u64) -> Vec<SourceOrder> {
        self.view.now = self.view.now.plus(millis);
        let mut orders = self.handle(SourceEvent::Tick);
        orders.retain(|order| *order != Say("ACK"));
        orders
    }
}

#[test]
fn slots_move_when_the_target_has_claimed_them() {
    let mut fixture = Fixture::granted();
    assert_eq!(fixture.pass(3), []);
    fixture.view.holder = Holder::There;
    assert_eq!(fixture.pass(1), [End(SourceEnd::Moved)]);
    assert_eq!(fixture.handle(SourceEvent::Failed("late".to_owned())), [], "it is over");
}

#[test]
fn writes_are_held_back_only_when_little_is_left_and_the_target_is_prompt() {
    let mut fixture = Fixture::replicating();
    fixture.view.lag = 1001;
    let waiting = fixture.hear(TargetWord::RequestPause);
    assert_eq!(waiting, [Enter(Phase::WaitingToPause), Say("ACK")]);
    fixture.view.lag = 1000;
    assert_eq!(fixture.pass(PROMPT + 1), [], "the target has not answered");
    assert_eq!(fixture.hear(TargetWord::Ack), [Say("ACK")], "it was slow");
    fixture.view.may_pause = false;
    assert_eq!(fixture.hear(TargetWord::Ack), []);
    fixture.view.may_pause = true;
    assert_eq!(fixture.pass(1), [Hold]);

    // One that never replies promptly is waited for a second.
    let mut fixture = Fixture::replicating();
    fixture.view.lag = 1001;
    fixture.hear(TargetWord::RequestPause);
    fixture.view.lag = 0;
    assert_eq!(fixture.pass(LATE_REPLY_TIMEOUT), []);
    assert_eq!(fixture.pass(1), [Hold]);
}

#[test]
fn writes_are_held_back_only_when_a_majority_has_just_answered() {
    let mut fixture = Fixture::asking_voters();
    assert_eq!(fixture.pass(1), []);
    fixture.view.majority_replied = Some(fixture.view.now);
    assert_eq!(fixture.pass(REPLY_LASTS + 1), [AskVoters], "the answers are too old");
    fixture.view.majority_replied = Some(fixture.view.now);
    assert_eq!(fixture.pass(REPLY_LASTS), [Hold]);
    assert_eq!(fixture.pass(REPLY_LASTS), [], "nobody is pinged during the pause");
}

#[test]
fn a_source_without_a_majority_gives_up() {
    let mut fixture = Fixture::asking_voters();
    assert_eq!(fixture.pass(fixture.view.node_timeout + REPLY_LASTS), [AskVoters]);
    assert_eq!(fixture.pass(1), [End(SourceEnd::failed(NO_MAJORITY))]);
}

#[test]
fn before_the_grant_whatever_goes_wrong_ends_it_at_once() {
    type Trouble = fn(&mut Fixture) -> Vec<SourceOrder>;
    let cases: [(Trouble, SourceEnd); 5] = [
        (|fixture| fixture.hear(TargetWord::Refused("no".to_owned())), SourceEnd::failed("no")),
        (
            |fixture| fixture.handle(SourceEvent::Failed("gone".to_owned())),
            SourceEnd::failed("gone"),
        ),
        (|fixture| fixture.pass(60_001), SourceEnd::failed(SILENT)),
        (
            |fixture| {
                fixture.view.is_cancelled = true;
                fixture.pass(1)
            },
            SourceEnd::Cancelled,
        ),
        (
            |fixture| {
                fixture.view.holder = Holder::There;
                fixture.pass(1)
            },
            SourceEnd::failed(LOST),
        ),
    ];
    for (trouble, end) in cases {
        assert_eq!(trouble(&mut Fixture::new()), [End(end.clone())]);
        assert_eq!(trouble(&mut Fixture::replicating()), [End(end)]);
    }
    let mut fixture = Fixture::replicating();
    fixture.get_ready();
    assert_eq!(fixture.pass(5000), []);
    assert_eq!(fixture.pass(1), [End(SourceEnd::failed(UNPAUSED))], "writes have waited too long");
}

#[test]
fn after_the_grant_writes_wait_until_it_is_known_who_has_the_slots() {
    let failed = SourceEnd::failed("gone");
    // The target has answered what came behind the grant, and then twice over the bus.
    let mut fixture = Fixture::granted();
    assert_eq!(fixture.handle(SourceEvent::Failed("gone".to_owned())), [Say("ACK")]);
    assert_eq!(fixture.pass(1), []);
    assert_eq!(fixture.hear(TargetWord::Ack), [Ask]);
    fixture.view.replied = Some(fixture.view.now);
    assert_eq!(fixture.pass(1), [Ask]);
    assert_eq!(fixture.pass(1), []);
    fixture.view.replied = Some(fixture.view.now);
    assert_eq!(fixture.pass(1), [Reclaim]);
    assert_eq!(fixture.pass(1), [Reclaim], "the core was not up to date");
    assert_eq!(fixture.handle(SourceEvent::Reclaimed), [End(failed.clone())]);

    // It is silent.
    let mut fixture = Fixture::granted();
    fixture.handle(SourceEvent::Failed("gone".to_owned()));
    assert_eq!(fixture.pass(LAST_CLAIM), [Ask]);
    assert_eq!(fixture.pass(2 * 2000 + LAST_CLAIM), []);
    assert_eq!(fixture.pass(1), [Reclaim]);
    assert_eq!(fixture.handle(SourceEvent::Reclaimed), [End(failed.clone())]);

    // It has claimed them, or a replica has taken this node's place.
    for (holder, end) in [(Holder::There, SourceEnd::Moved), (Holder::Successor, failed)] {
        let mut fixture = Fixture::granted();
        fixture.handle(SourceEvent::Failed("gone".to_owned()));
        fixture.view.holder = holder;
        assert_eq!(fixture.pass(1), [End(end)]);
    }
}

#[test]
fn writes_do_not_wait_long_for_a_claim_that_was_beaten() {
    let mut fixture = Fixture::granted();
    fixture.view.now = fixture.view.now.plus(ASK_TARGET_EVERY);
    assert_eq!(fixture.handle(SourceEvent::Tick), [Say("ACK")]);
    let beaten = TargetWord::Refused("not confirmed".to_owned());
    assert_eq!(fixture.hear(TargetWord::Ack), []);
    assert_eq!(fixture.hear(beaten.clone()), [Say("ACK")]);
    assert_eq!(fixture.hear(TargetWord::Ack), [Ask]);
    assert_eq!(fixture.hear(beaten), []);
}

#[test]
fn an_older_answer_says_nothing_about_the_grant() {
    let mut fixture = Fixture::replicating();
    fixture.get_ready();
    fixture.handle(SourceEvent::Drained);
    fixture.view.now = fixture.view.now.plus(SAY_EVERY);
    let asked = fixture.hear(TargetWord::RequestFailover);
    assert_eq!(asked, [Say("ACK"), SourceOrder::Release]);
    fixture.handle(SourceEvent::Release(Release::ByEpoch));
    fixture.view.is_cancelled = true;
    assert_eq!(fixture.handle(SourceEvent::Tick), [Say("ACK")]);
    assert_eq!(fixture.hear(TargetWord::Ack), [], "it was sent before the grant");
    assert_eq!(fixture.hear(TargetWord::Ack), [Ask]);
}

#[test]
fn words_are_read_one_by_one() {
    let mut input =
        b"+OK\r\n*3\r\n$7\r\nCLUSTER\r\n$9\r\nSYNCSLOTS\r\n$3\r\nack\r\n-ERR no\r\n*3".to_vec();
    let mut next = || TargetWord::take(&mut input);
    assert_eq!(next(), Ok(Some(TargetWord::Ok)));
    assert_eq!(next(), Ok(Some(TargetWord::Ack)));
    assert_eq!(next(), Ok(Some(TargetWord::Refused("ERR no".to_owned()))));
    assert_eq!(next(), Ok(None));
    assert_eq!(TargetWord::take(&mut b":1\r\n".to_vec()), Err(Nonsense));
}

#[test]
fn a_target_may_lack_as_much_as_is_configured_and_always_a_little() {
    assert_eq!([-1, 0, 1 << 30].map(may_lack), [u64::MAX, 64 << 10, 1 << 30]);
}

#[test]
fn a_migration_succeeds_only_when_the_claim_is_confirmed() {
    for (holder, end) in [
        (Holder::There, SourceEnd::Moved),
        (Holder::Here, SourceEnd::failed(GIVEN_BACK)),
        (Holder::Successor, SourceEnd::failed(LOST)),
        (Holder::Provisional, SourceEnd::failed(UNCONFIRMED)),
    ] {
        let mut fixture = Fixture::granted();
        fixture.view.holder = Holder::Provisional;
        assert_eq!(fixture.pass(1), []);
        assert_eq!(fixture.handle(SourceEvent::Failed("lost".to_owned())), []);
        assert_eq!(fixture.pass(5000), []);
        fixture.view.holder = holder;
        assert_eq!(fixture.pass(1), [End(end)]);
    }
}

#[test]
fn slots_are_released_only_when_their_writes_are_committed() {
    let mut fixture = Fixture::paused();
    fixture.view.is_committed = false;
    assert_eq!(fixture.hear(TargetWord::RequestFailover), []);
    fixture.view.is_committed = true;
    assert_eq!(fixture.pass(1), [SourceOrder::Release]);
    assert_eq!(fixture.handle(SourceEvent::Release(Release::NotYet)), []);
    assert_eq!(fixture.pass(1), [SourceOrder::Release]);
}

#[test]
fn the_hold_outlasts_every_timer_until_the_routing_shows_the_release() {
    let mut fixture = Fixture::released();
    fixture.view.release = Some(ReleaseProgress::Committed);
    assert_eq!(fixture.pass(1), [Say("FAILOVER-GRANTED RELEASED"), Enter(Phase::Granted)]);
    fixture.view.release = Some(ReleaseProgress::Moved);
    assert_eq!(fixture.pass(100_000), []);
    fixture.view.holder = Holder::There;
    assert_eq!(fixture.pass(1), [End(SourceEnd::Moved)]);
}

#[test]
fn a_cancelled_release_is_left_to_be_declined() {
    let mut fixture = Fixture::released();
    fixture.view.is_cancelled = true;
    fixture.view.release = Some(ReleaseProgress::Committed);
    assert_eq!(fixture.pass(100), []);
    fixture.view.release = Some(ReleaseProgress::Returned);
    assert_eq!(fixture.pass(1000), [End(SourceEnd::Cancelled)]);
}
