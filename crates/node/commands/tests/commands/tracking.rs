//! Client-side caching without sockets: which client gets which invalidation.

use crate::harness::{Client, START};
use tessera_engine::Mail;
use tessera_resp::Reply;
use tessera_testkit::CALLS;

/// Delivers the pushed messages, as their thread does; gives what each of them gets.
fn pushes<const N: usize>(clients: [&mut Client; N]) -> [String; N] {
    let mut mail = Mail::default();
    clients[0].engine.push.pubsub.queue(0).take(&mut mail);
    clients.map(|client| {
        let mut reply = Reply::new(client.protocol);
        for delivery in mail.deliveries() {
            if delivery.receivers().iter().any(|to| to.client == client.session.info.id) {
                delivery.write(&mut client.session, &mut reply);
            }
        }
        let text = String::from_utf8(reply.buf).expect("text").replace("\r\n", "|");
        text.replace(">2|$10|invalidate|", "!")
    })
}

/// A client that speaks RESP3 and has tracking with these options, and another one.
fn tracking(options: &str) -> (Client, Client) {
    let mut client = Client::new();
    let other = client.another();
    client.run("hello 3");
    assert_eq!(client.run(format!("client tracking on {options}").trim()), "+OK");
    (client, other)
}

#[test]
fn who_has_read_a_key_hears_once_of_its_change() {
    let (mut client, mut other) = tracking("");
    client.run("mget a b");
    client.run("get c");
    other.run("set d 1");
    assert_eq!(pushes([&mut client]), [""]);
    other.run("mset a 1 c 2");
    let [all] = pushes([&mut client]);
    assert!(all == "!*1|$1|a|!*1|$1|c|" || all == "!*1|$1|c|!*1|$1|a|", "{all}");
    other.run("set a 2");
    assert_eq!(pushes([&mut client]), [""], "it has not read the key since");
    // Its own change is one too.
    client.run("get a");
    client.run("incr a");
    assert_eq!(pushes([&mut client]), ["!*1|$1|a|"]);
    let info = other.run("info stats");
    assert!(info.contains("|tracking_total_keys:1|") && info.contains("|tracking_total_items:1|"));
}

#[test]
fn a_script_reads_what_its_commands_read() {
    let (mut client, mut other) = tracking("");
    for name in ["eval", "eval_ro"] {
        client.run(&format!("{name} return(redis.call('get',KEYS[1])) 2 a b"));
        client.run(&format!("{name} return(1) 1 c"));
        other.run("mset a 1 b 1 c 1");
        assert_eq!(pushes([&mut client]), ["!*1|$1|a|"], "{name}");
    }
}

#[test]
fn a_command_that_changes_nothing_is_not_propagated() {
    let (mut client, mut other) = tracking("");
    other.run("sadd s x");
    client.run("smembers s");
    other.run("sadd s x");
    assert_eq!(pushes([&mut client]), [""]);
    other.run("sadd s y");
    assert_eq!(pushes([&mut client]), ["!*1|$1|s|"]);
}

#[test]
fn expiry_eviction_and_flushing_are_changes() {
    let (mut client, mut other) = tracking("");
    other.run("set k v PX 5");
    client.run("get k");
    let later = START.plus(10);
    tessera_engine::expire_cycle(&other.engine, 0, later, &mut Default::default(), || true);
    assert_eq!(pushes([&mut client]), ["!*1|$1|k|"]);
    client.run("get k");
    other.run("flushdb");
    assert_eq!(pushes([&mut client]), ["!_|"]);
    assert!(other.run("info stats").contains("|tracking_total_keys:0|"));
    client.run("get a");
    client.run("get b");
    other.run("config set tracking-table-max-keys 1");
    assert!(other.engine.push.tracking.has_too_many_keys(1));
    other.engine.limit_tracked_keys(0);
    let [given_up] = pushes([&mut client]);
    assert!(given_up == "!*1|$1|a|" || given_up == "!*1|$1|b|", "{given_up}");
    assert!(!other.engine.push.tracking.has_too_many_keys(1));
}

#[test]
fn prefixes_are_invalidated_together() {
    let (mut client, mut other) = tracking("bcast prefix a: prefix b:");
    other.run("mset a:2 1 c:1 1 a:1 1 b:1 1");
    let [all] = pushes([&mut client]);
    assert!(all.contains("!*2|$3|a:") && all.contains("!*1|$3|b:1|") && !all.contains("c:1"));
    other.expect(&[("multi", "+OK"), ("incr a:1", "+QUEUED"), ("incr a:2", "+QUEUED")]);
    other.run("exec");
    assert_eq!(pushes([&mut client]), ["!*2|$3|a:1|$3|a:2|"]);
    assert_eq!(client.run("client tracking off"), "+OK");
    other.run("incr a:1");
    assert_eq!(pushes([&mut client]), [""]);
}

#[test]
fn a_client_chooses_what_it_hears_of() {
    let (mut client, mut other) = tracking("optin noloop");
    client.run("get a");
    client.expect(&[("client caching yes", "+OK"), ("get b", "_"), ("get c", "_")]);
    other.run("mset a 1 b 1 c 1");
    assert_eq!(pushes([&mut client]), ["!*1|$1|b|"]);
    client.expect(&[("client caching yes", "+OK"), ("get b", "$1|1"), ("set b 2", "+OK")]);
    assert_eq!(pushes([&mut client]), [""], "it knows");
    client.expect(&[
        ("client trackinginfo", "%3|$5|flags|~3|$2|on|$5|optin|$6|noloop|$8|redirect|:0|$8|prefixes|*0"),
        (
            "client tracking on optout",
            "-ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.",
        ),
        ("client caching no", "-ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."),
        ("client tracking off", "+OK"),
        ("client getredir", ":-1"),
        ("client tracking on optout", "+OK"),
        ("client caching no", "+OK"),
        ("get a", "$1|1"),
        ("get c", "$1|1"),
    ]);
    other.run("mset a 1 c 1");
    assert_eq!(pushes([&mut client]), ["!*1|$1|c|"]);
}

#[test]
fn messages_can_go_to_another_client() {
    let mut client = Client::new();
    let (mut listener, mut other) = (client.another(), client.another());
    let id = listener.session.info.id;
    client.expect(&[
        (&format!("client tracking on redirect {id}"), "+OK"),
        ("client getredir", &format!(":{id}")),
        (
            "client tracking on redirect 999",
            "-ERR The client ID you want redirect to does not exist",
        ),
    ]);
    client.run("get k");
    other.run("set k 1");
    assert_eq!(pushes([&mut client, &mut listener]), ["", ""], "it does not listen");
    listener.run("subscribe __redis__:invalidate");
    client.run("get k");
    other.run("set k 1");
    let message = "*3|$7|message|$20|__redis__:invalidate|*1|$1|k|".to_owned();
    assert_eq!(pushes([&mut client, &mut listener]), [String::new(), message]);
    let list = other.run("client list");
    assert!(list.contains(" flags=t ") && list.contains(&format!(" redir={id} ")), "{list}");

    client.run("hello 3");
    client.run("get k");
    client.engine.clients.remove(&listener.session.info);
    other.run("set k 1");
    assert_eq!(pushes([&mut client]), [format!(">2|$21|tracking-redir-broken|:{id}|")]);
    assert!(client.run("client trackinginfo").contains("|$15|broken_redirect|"));
    client.engine.clone().forget(0, &mut client.session);
    assert!(other.run("info clients").contains("|tracking_clients:0|"));
}

#[test]
fn a_capability_is_listed_once_it_is_declared() {
    let mut client = Client::new();
    assert!(client.run("client info").contains(" flags=N db=0 "));
    client.run("client capa redirect");
    assert!(client.run("client info").contains(" flags=N capa=r db=0 "));
}

#[test]
fn a_client_that_can_be_sent_to_the_primary_is() {
    let mut client = Client::new();
    client.engine.set_mode(tessera_engine::Mode::REPLICA, true);
    client.expect(&[
        ("get k", "$-1"),
        ("client capa redirect unheard-of", "+OK"),
        ("get k", "-REDIRECT h:7"),
        ("set k v", "-REDIRECT h:7"),
        ("ping", "+PONG"),
        ("readonly", "+OK"),
        ("get k", "$-1"),
    ]);
}

/// The commands that run `call` on each path: alone, in a transaction, from scripts.
fn paths(call: &str) -> [Vec<String>; 5] {
    let lines = |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect();
    let script = format!("eval return(redis.pcall(unpack(ARGV))) 0 {call}");
    [
        lines(&[call]),
        lines(&["multi", call, "exec"]),
        // DBSIZE makes the transaction take the global lock.
        lines(&["multi", "dbsize", call, "exec"]),
        lines(&[&script]),
        lines(&["multi", &script, "exec"]),
    ]
}

/// Asserts that a change of each of these keys is told to a client that has run `call`.
#[track_caller]
fn assert_tracked(client: &mut Client, other: &mut Client, call: &str, keys: &[&str]) {
    for path in paths(call) {
        other.run("flushall");
        other.run("rpush sorted 1 2");
        path.iter().for_each(|line| drop(client.run(line)));
        pushes([&mut *client]);
        for key in keys {
            other.run(&format!("set {key} 1"));
            let expected = format!("!*1|${}|{key}|", key.len());
            assert_eq!(pushes([&mut *client]), [expected], "{path:?}");
        }
    }
}

/// Every command of the table has a call in `CALLS`.
#[test]
fn every_command_that_only_reads_is_tracked_on_every_path() {
    let (mut client, mut other) = tracking("");
    let mut reads = 0;
    for (call, _) in CALLS {
        let found = other.run(&format!("command getkeys {call}"));
        let mut keys: Vec<&str> = found.split('|').skip(2).step_by(2).collect();
        keys.sort_unstable();
        keys.dedup();
        let words: Vec<&str> = call.split(' ').take(2).collect();
        let mut info = other.run(&format!("command info {}", words.join("|")));
        if !info.contains("|+") {
            info = other.run(&format!("command info {}", words[0]));
        }
        if info.contains("|+readonly|") && !info.contains("|+@scripting") && !keys.is_empty() {
            assert_tracked(&mut client, &mut other, call, &keys);
            reads += 1;
        }
    }
    assert!(reads > 70, "{reads}");
}

#[test]
fn sort_reads_the_keys_that_its_patterns_name() {
    let (mut client, mut other) = tracking("");
    let call = "sort_ro sorted by w_* limit 0 1 get # get h_*->f";
    assert_tracked(&mut client, &mut other, call, &["w_1", "w_2", "h_1", "sorted"]);
}

#[test]
fn a_read_that_has_waited_is_tracked() {
    let (mut client, mut other) = tracking("");
    client.run("xread block 0 streams s t $ $");
    other.run("xadd s 1 f v");
    assert_eq!(other.host.replies.lock().expect("not poisoned").len(), 1);
    pushes([&mut client]);
    for key in ["s", "t"] {
        other.run(&format!("xadd {key} 2 f v"));
        assert_eq!(pushes([&mut client]), [format!("!*1|$1|{key}|")]);
    }
}

#[test]
fn an_own_change_before_a_read_does_not_end_its_tracking() {
    let (mut client, mut other) = tracking("noloop");
    for read in ["pfcount k", "eval redis.call('pfadd','k','c')return(redis.call('get','k')) 1 k"] {
        other.run("del k");
        other.run("pfadd k a");
        client.run("exists k");
        client.run(read);
        pushes([&mut client]);
        other.run("pfadd k b");
        assert_eq!(pushes([&mut client]), ["!*1|$1|k|"], "{read}");
    }
}

#[test]
fn client_caching_holds_for_one_command_whatever_becomes_of_it() {
    let (mut client, mut other) = tracking("optout");
    for between in [
        &["nonsense"][..],
        &["get"],
        &["client nonsense"],
        &["select x"],
        &["multi", "discard"],
        &["multi", "get", "exec"],
        &["ping", "multi", "client caching no", "exec"],
        &["eval return(1) 0"],
    ] {
        client.run("client caching no");
        between.iter().for_each(|line| drop(client.run(line)));
        client.run("get k");
        other.run("incr k");
        assert_eq!(pushes([&mut client]), ["!*1|$1|k|"], "{between:?}");
    }
}

#[test]
fn swapped_databases_invalidate_everything() {
    let (mut client, mut other) = tracking("");
    client.run("get k");
    other.run("swapdb 0 1");
    assert_eq!(pushes([&mut client]), ["!_|"]);
}

#[test]
fn the_prefixes_of_a_client_do_not_overlap() {
    let (mut client, _) = tracking("bcast prefix ab prefix c");
    for (prefixes, refusal) in [
        ("a", "'a' overlaps with an existing prefix 'ab'"),
        ("abc", "'abc' overlaps with an existing prefix 'ab'"),
        ("c", "'c' overlaps with an existing prefix 'c'"),
        ("xy prefix z prefix x", "'xy' overlaps with another provided prefix 'x'"),
        ("x prefix xy", "'x' overlaps with another provided prefix 'xy'"),
    ] {
        let reply = client.run(&format!("client tracking on bcast prefix {prefixes}"));
        assert!(reply.starts_with(&format!("-ERR Prefix {refusal}.")), "{reply}");
    }
    assert_eq!(client.run("client tracking on bcast prefix aa"), "+OK");
    assert!(client.run("client trackinginfo").ends_with("*3|$2|aa|$2|ab|$1|c"));
}
