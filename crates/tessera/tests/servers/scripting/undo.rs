//! Scripts under an undo log, beside a slow script that has the write token.

use crate::common::eventually;
use crate::scripting::scripts::{ENDLESS, OPAQUE, hold};
use tessera_testkit::{Reply, Server, Wire, command, start};

/// Runs a story on the slow script's own thread, and on other threads. The script holds `held`.
fn while_token_is_held(story: impl Fn(&Server, &mut Wire)) {
    // Connections go to the threads in turn.
    for threads in ["1", "8"] {
        let (_dir, server) = start(&["--io-threads", threads, "--busy-reply-threshold", "100"]);
        // It takes the write token for its flag. It has not written, so it can be killed.
        let slow = format!("#!lua flags=allow-cross-slot-keys\n{ENDLESS}");
        let _holding = hold(server.port, &["EVAL", &slow, "1", "held"], "held");
        story(&server, &mut server.wire());
    }
}

/// The call of a script that declares `a` and `b`, and runs commands with commas between them.
fn opaque(lines: &str) -> Vec<&str> {
    ["EVAL", OPAQUE, "2", "a", "b"].into_iter().chain(lines.split(',')).collect()
}

/// Queues commands, and then a script.
fn queue(wire: &mut Wire, commands: &str, script: &str) {
    wire.say("MULTI");
    commands.split(',').for_each(|line| assert_eq!(wire.say(line).text(), "QUEUED"));
    wire.ask(&opaque(script));
}

/// A subscriber to all messages and to the events of all keys.
fn listen(server: &Server) -> Wire {
    let mut wire = server.wire();
    assert_eq!(wire.say("CONFIG SET notify-keyspace-events KA").text(), "OK");
    wire.say("PSUBSCRIBE *");
    wire
}

/// The messages that a subscriber has got, with spaces between them.
fn heard(subscriber: &mut Wire, publisher: &mut Wire) -> String {
    publisher.say("PUBLISH c end");
    let next = || subscriber.read_reply().expect("a message").array()[3].text();
    Vec::from_iter(std::iter::repeat_with(next).take_while(|text| text != "end")).join(" ")
}

/// Sends a command that must wait, and returns when its script has called ECHO.
fn send_until_echo(wire: &mut Wire, other: &mut Wire, words: &[&str]) {
    other.say("CONFIG SET busy-reply-threshold 0");
    wire.send(&command(words)).expect("sent");
    eventually("the script has run", || {
        let stats = other.say("INFO commandstats").text();
        if stats.contains("cmdstat_echo") { Ok(()) } else { Err(stats) }
    });
}

#[test]
fn messages_and_events_pass_in_their_order() {
    while_token_is_held(|server, wire| {
        let mut subscriber = listen(server);
        assert_eq!(wire.ask(&opaque("set a 1,publish c one,del a,publish c two")).integer(), 1);
        assert_eq!(heard(&mut subscriber, wire), "set one del two");
    });
}

#[test]
fn copy_and_move_pass() {
    while_token_is_held(|_, wire| {
        let lines = "set a 1,copy a b db 1,move a 1,select 1,exists a b";
        assert_eq!(wire.ask(&opaque(lines)).integer(), 2);
        assert!(wire.ask(&opaque("move a 99")).is_error("ERR DB index"));
    });
}

#[test]
fn a_transaction_passes_unless_a_command_could_not_be_undone() {
    while_token_is_held(|server, wire| {
        let mut subscriber = listen(server);
        wire.say("WATCH a");
        for _ in 0..2 {
            queue(wire, "SET a 1,PUBLISH c one", "publish c two,incr a");
            assert_eq!(wire.say("EXEC").array()[2].integer(), 2);
            assert_eq!(heard(&mut subscriber, wire), "set one two incrby");
        }
        queue(wire, "CLIENT SETNAME changed", "get held");
        assert!(wire.say("EXEC").is_error("EXECABORT"));
        assert_eq!(wire.say("CLIENT GETNAME"), Reply::Null);
    });
}

#[test]
fn a_large_value_passes() {
    while_token_is_held(|_, wire| {
        wire.say("SETRANGE a 69999999 x");
        assert_eq!(wire.ask(&opaque("append a x")).integer(), 70_000_001);
        for run in 1..=10 {
            queue(wire, "INCR b,APPEND a x", "incr b");
            assert_eq!(wire.say("EXEC").array()[2].integer(), 2 * run);
        }
    });
}

#[test]
fn a_script_that_has_waited_with_declared_keys_passes_later() {
    while_token_is_held(|_, wire| {
        // The messages outgrow the undo log.
        let script = "local text = string.rep('x', 2^20) local count = redis.call(ARGV[1], KEYS[1]) \
            for _ = 1, ARGV[2] do redis.call('publish', 'c', text) end return count";
        assert!(wire.ask(&["EVAL", script, "1", "b", "incr", "70"]).is_error("BUSY"));
        assert_eq!(wire.ask(&["EVAL", script, "1", "b", "incr", "1"]).integer(), 1);
    });
}

#[test]
fn a_script_that_is_rolled_back_is_heard_once() {
    while_token_is_held(|server, wire| {
        let (mut subscriber, mut other) = (listen(server), server.wire());
        send_until_echo(wire, &mut other, &opaque("incr a,publish c one,echo x,incr held"));
        assert_eq!(heard(&mut subscriber, &mut other), "");
        other.say("SCRIPT KILL");
        assert_eq!(wire.read_reply().expect("an answer").integer(), 1);
        assert_eq!(heard(&mut subscriber, wire), "incrby one incrby");
    });
}

#[test]
fn a_transaction_that_is_rolled_back_runs_once() {
    while_token_is_held(|server, wire| {
        let [mut subscriber, mut other, mut monitor] =
            [listen(server), server.wire(), server.wire()];
        monitor.say("MONITOR");
        wire.say("WATCH a");
        queue(wire, "INCR a,PUBLISH c one,SELECT 1", "incr b");
        wire.ask(&["EVAL", "return redis.call('incr', KEYS[1])", "1", "declared"]);
        wire.ask(&opaque("echo x,incr held"));
        send_until_echo(wire, &mut other, &["EXEC"]);
        assert_eq!(other.say("EXISTS a").integer(), 0);
        assert_eq!(heard(&mut subscriber, &mut other), "");

        other.say("SCRIPT KILL");
        let reply = wire.read_reply().expect("an answer");
        assert_eq!(Vec::from_iter(reply.array().iter().map(Reply::text)).join(" "), "1 1 OK 1 1 1");
        assert_eq!(other.say("GET a").text(), "1");
        assert_eq!(heard(&mut subscriber, wire), "incrby one incrby incrby incrby");
        let lines = std::iter::repeat_with(|| monitor.read_reply().expect("a line").text());
        let lines = Vec::from_iter(lines.take_while(|line| !line.contains("EXEC"))).concat();
        let counts = ["INCR", OPAQUE.lines().next().expect("a line"), "KEYS[1]"]
            .map(|text| lines.matches(text).count());
        assert_eq!(counts, [1, 2, 1], "{lines}");
    });
}

#[test]
fn a_transaction_that_is_rolled_back_still_watches() {
    while_token_is_held(|server, wire| {
        let mut other = server.wire();
        wire.say("WATCH a");
        queue(wire, "INCR a", "echo x,incr held");
        send_until_echo(wire, &mut other, &["EXEC"]);
        assert_eq!(other.say("INCR a").integer(), 1);
        other.say("SCRIPT KILL");
        assert_eq!(wire.read_reply().expect("an answer"), Reply::Null);
    });
}

#[test]
fn a_slow_script_does_not_hold_back_the_events_of_others() {
    while_token_is_held(|server, wire| {
        let mut subscriber = listen(server);
        let slow = format!("redis.call(ARGV[1], 'c', 'held back') {ENDLESS}");
        let _slow = hold(server.port, &["EVAL", &slow, "1", "own", "publish"], "own");
        wire.say("SET a 1");
        wire.ask(&opaque("del a"));
        assert_eq!(heard(&mut subscriber, wire), "set del");
    });
}

#[test]
fn a_client_with_noloop_hears_that_an_undone_key_is_not_tracked() {
    while_token_is_held(|server, wire| {
        let mut cache = server.wire();
        let id = cache.say("CLIENT ID").integer();
        cache.say("SUBSCRIBE __redis__:invalidate");
        wire.say(&format!("CLIENT TRACKING ON NOLOOP REDIRECT {id}"));
        wire.say("GET a");
        assert!(wire.ask(&opaque("set a 1,get held")).is_error("BUSY"));
        assert_eq!(cache.read_reply().expect("an invalidation").array()[2].array()[0].text(), "a");
    });
}
