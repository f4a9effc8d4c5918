//! Autopilot's record as a later release may write it.

use super::shape::{formed, must_have_all_data};
use super::*;
use crate::durable::await_that;
use tessera_cluster::AUTOPILOT_KEY;
use tessera_resp::Value;

/// A list with one field, which has the unknown tag 77.
const LATER_FIELDS: [u8; 4] = [1, 77, 1, b'x'];

fn record(sim: &Simulation) -> Vec<u8> {
    sim.cluster(0).unwrap().settings()[AUTOPILOT_KEY].clone()
}

/// The current record, rewritten by version 9.
fn later_record(sim: &Simulation, oldest_reader: u8) -> Vec<u8> {
    let current = record(sim);
    let body = current.strip_suffix(&[2, 1, 0]).expect("it has version 2 and no fields");
    [body, &[9, oldest_reader], &LATER_FIELDS].concat()
}

fn store(sim: &mut Simulation, bytes: &[u8]) {
    sim.store_autopilot_record(0, bytes.to_vec());
    sim.idle_for(3000);
    assert_eq!(record(sim), bytes);
}

#[test]
fn an_unreadable_record_pauses_autopilot_and_unknown_fields_are_preserved() {
    let mut sim = formed(7);
    let readable = later_record(&sim, 1);
    let id = sim.id(1).unwrap();
    let drain = format!("AUTOPILOT DRAIN {id}");
    let smaller = Setup { shards: 2, replicas: 1 };
    let cases = [(later_record(&sim, 9), "needs a newer release"), (vec![1, 2, 3], "is damaged")];
    for (unreadable, why) in cases {
        store(&mut sim, &unreadable);
        must_stand_still(&mut sim, |sim| {
            want(sim, smaller);
            // A node that restarts has no earlier record to fall back on.
            sim.kill(1);
            sim.start(1);
            sim.idle_for(20_000);
        });
        for host in hosts(&sim) {
            assert_eq!(status(&sim, host).state, AutopilotState::Paused);
            must_say(&sim, host, &format!("cannot read autopilot's record: it {why}"));
            let reply = sim.command(host, &drain);
            assert!(matches!(&reply, Some(Value::Error(text)) if text.contains(why)), "{reply:?}");
        }
        let warning = format!("Cannot read autopilot's record in the shared settings: it {why}");
        assert!(sim.log.iter().any(|(_, _, line)| line.contains(&warning)));
        assert_eq!(record(&sim), unreadable);
    }

    sim.store_autopilot_record(0, readable);
    must_settle(&mut sim, smaller);
    sim.command(0, &drain);
    await_that(&mut sim, "it is drained", |sim| status(sim, 0).drained == [id]);
    assert!(record(&sim).ends_with(&LATER_FIELDS));
    must_have_all_data(&mut sim);
}
