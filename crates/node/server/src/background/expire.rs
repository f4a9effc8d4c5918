//! The thread that removes keys whose time has come, or for which there is no room, and fits values
//! which have come to rest. On its way it takes the samples for INFO's rates, and measures the
//! slots of a cluster.

use crate::server::Server;
use crate::system::time;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tessera_config::Config;
use tessera_engine::{ExpireCursor, Expired, Mode, Room, SlotSurveyor};

/// The share of its period that a walk may take, in percent; `active-expire-effort` adds to it as
/// in Redis.
const SHARE: u64 = 25;
const SHARE_PER_EFFORT: u64 = 2;
/// While more than one in `BEHIND` keys has expired, pauses are `HURRY` times shorter. Otherwise
/// several I/O threads could write keys faster than they are removed.
const BEHIND: u64 = 3;
const HURRY: u64 = 8;
/// The share of its period for which values may be fitted, in percent: after a load of small values
/// there is work for a while.
const FITTING_SHARE: u64 = 20;
/// The longest pause after a walk which found nothing to remove, milliseconds, unless `hz` asks for
/// a longer one.
const IDLE_PAUSE_MAX: u64 = 1000;

/// The part of the time in which slots are measured, and the same while a reader waits for that.
const SURVEY_SHARE: f64 = 0.005;
const AWAITED_SURVEY_SHARE: f64 = 0.3;
/// The longest time for that in one turn, which delays expiry and eviction.
const LONGEST_SURVEY: Duration = Duration::from_millis(30);

/// If nothing expires, all slots are walked through once in this many milliseconds, or when a key
/// gets an expiry: a walk costs an idle server more than all else that it does.
const NOTHING_PERIOD: u64 = 1000;

/// How often the thread works, and for how long, by `hz` and `active-expire-effort`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Pace {
    /// The pause between two walks, milliseconds.
    period: u64,
    /// The pause after a walk which found nothing to remove, milliseconds.
    idle: u64,
    /// How long a walk may take.
    walk: Duration,
    /// How long values may be fitted.
    fitting: Duration,
}

impl Pace {
    fn of(config: &Config) -> Pace {
        let period = 1000 / u64::from(config.general.hz.max(1));
        let effort = u64::from(config.memory.active_expire_effort);
        let share = SHARE + SHARE_PER_EFFORT * effort.saturating_sub(1);
        let part = |percent: u64| Duration::from_micros(period * percent * 10);
        let idle = (period * 5 / 2).min(IDLE_PAUSE_MAX.max(period));
        Pace { period, idle, walk: part(share), fitting: part(FITTING_SHARE) }
    }
}

/// Tracks whether the walks so far have found anything that expires. A walk that runs out of time
/// is continued by the next, so a round over all slots can take several walks.
#[derive(Default)]
struct Rounds {
    /// The last walk did not come to the end.
    under_way: bool,
    /// This round has met something that expires.
    any: bool,
    /// Something got an expiry, perhaps behind the place that this round had come to.
    news: bool,
    /// When a whole round ended which had met nothing.
    nothing_at: Option<Instant>,
}

impl Rounds {
    /// Whether a walk at this time would meet nothing. `is_news`: something got an expiry.
    fn expect_nothing(&mut self, is_news: bool, now: Instant) -> bool {
        self.news |= is_news && self.under_way;
        let period = Duration::from_millis(NOTHING_PERIOD);
        !is_news && self.nothing_at.is_some_and(|at| now - at < period)
    }

    /// A walk that began at this time has ended.
    fn note(&mut self, walk: &Expired, began: Instant) {
        self.any |= walk.any;
        self.under_way = !walk.complete;
        self.nothing_at = None;
        if walk.complete {
            let is_sure = !std::mem::take(&mut self.any) && !std::mem::take(&mut self.news);
            self.nothing_at = is_sure.then_some(began);
        }
    }
}

/// Runs until the server stops. `thread` is its shard of the global lock. It also calls `tick`.
pub(crate) fn run(server: &Server, thread: usize, tick: impl Fn()) {
    let mut cursor = ExpireCursor::default();
    let mut pause = Pace::of(&server.engine.config()).period;
    let mut purged = 0;
    let mut rounds = Rounds::default();
    let mut surveyor = SlotSurveyor::default();
    let mut surveyed_at = Instant::now();
    while !server.stop.wait_for(pause) {
        let pace = Pace::of(&server.engine.config());
        let started = Instant::now();
        let is_news = server.engine.keyspace.take_expiry_news();
        let expired = if rounds.expect_nothing(is_news, started) {
            Expired { complete: true, ..Expired::default() }
        } else {
            let expired = tessera_engine::expire_cycle(
                &server.engine,
                thread,
                time::unix(),
                &mut cursor,
                || started.elapsed() < pace.walk,
            );
            server.note_delay("expire-cycle", started.elapsed());
            rounds.note(&expired, started);
            let cut_short = u64::from(!expired.complete && started.elapsed() >= pace.walk);
            let stats = server.engine.stats.thread(thread);
            stats.bump(|stats| &stats.expiry_cut_short, cut_short);
            stats.bump(|stats| &stats.expiry_micros, started.elapsed().as_micros() as u64);
            expired
        };
        server.sample();
        tick();
        let fitting = Instant::now();
        let is_growing =
            server.engine.keyspace.fit_rested(thread, || fitting.elapsed() < pace.fitting);
        let room = make_room(server, thread, Duration::from_millis(pace.period));
        let is_awaited = surveyor.is_awaited(&server.engine);
        if server.engine.mode().intersects(Mode::CLUSTER) {
            let share = if is_awaited { AWAITED_SURVEY_SHARE } else { SURVEY_SHARE };
            let end = Instant::now() + surveyed_at.elapsed().mul_f64(share).min(LONGEST_SURVEY);
            surveyor.step(&server.engine, thread, || Instant::now() < end);
            surveyed_at = Instant::now();
        }
        server.purge.take_part(&mut purged);
        tessera_store::flush_thread_cache();
        let has_timed = server.engine.serve_timed(thread, time::unix());
        if expired.removed > 0 || has_timed {
            server.wake_senders(usize::MAX);
        }
        let is_idle = expired.complete && expired.removed == 0 && !is_growing && !has_timed;
        let is_behind = !expired.complete && expired.removed * BEHIND > expired.seen;
        pause = match room {
            Room::Running => 0,
            _ if is_behind => pace.period.div_ceil(HURRY),
            _ if is_idle && !is_awaited => pace.idle,
            _ => pace.period,
        };
    }
}

/// Evicts what no command has evicted yet, for at most this long.
fn make_room(server: &Server, thread: usize, longest: Duration) -> Room {
    let engine = &server.engine;
    let evicted = || engine.stats.thread(thread).evicted.load(Relaxed);
    let started = Instant::now();
    loop {
        let before = evicted();
        let room = tessera_engine::make_room_in_background(engine, thread, time::unix());
        if evicted() != before {
            server.wake_senders(usize::MAX);
        } else if room == Room::Running {
            // The keys are locked, or memory is still being freed.
            std::thread::sleep(Duration::from_millis(1));
        }
        if room != Room::Running || started.elapsed() >= longest {
            return room;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hz_and_effort_set_the_pace() {
        let pace = |hz, effort| {
            let mut config = Config::default();
            (config.general.hz, config.memory.active_expire_effort) = (hz, effort);
            Pace::of(&config)
        };
        let ms = Duration::from_millis;
        let usual = Pace { period: 100, idle: 250, walk: ms(25), fitting: ms(20) };
        assert_eq!(pace(10, 1), usual);
        assert_eq!(pace(10, 10).walk, ms(43));
        let fast = pace(500, 1);
        assert_eq!((fast.period, fast.idle), (2, 5));
        assert_eq!(fast.walk, Duration::from_micros(500));
        let slow = pace(1, 1);
        assert_eq!((slow.period, slow.idle), (1000, 1000));
    }

    #[test]
    fn news_that_come_in_the_middle_of_a_round_wait_for_the_next_one() {
        let began = Instant::now();
        let nothing = |complete| Expired { complete, ..Expired::default() };
        let mut rounds = Rounds::default();
        assert!(!rounds.expect_nothing(false, began));
        rounds.note(&nothing(false), began);
        assert!(!rounds.expect_nothing(true, began), "something has got an expiry");
        rounds.note(&nothing(true), began);
        assert!(!rounds.expect_nothing(false, began), "it may lie where this round had been");
        rounds.note(&nothing(true), began);
        assert!(rounds.expect_nothing(false, began));
        assert!(!rounds.expect_nothing(true, began));
        let later = began + Duration::from_millis(NOTHING_PERIOD);
        assert!(!rounds.expect_nothing(false, later));

        // A key that was found early in a round still counts at its end.
        rounds.note(&Expired { any: true, ..nothing(false) }, began);
        rounds.note(&nothing(true), began);
        assert!(!rounds.expect_nothing(false, began));
    }
}
