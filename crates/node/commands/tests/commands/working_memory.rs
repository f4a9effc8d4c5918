//! Temporary values and replies that need more memory than the machine has.

use crate::harness::{Client, logged_commands};

const LACK: &str = "-ERR not enough working memory: the request needs more than the machine has";

#[test]
fn temporary_values_are_reserved() {
    let mut client = Client::new();
    for start in (0..150_000).step_by(1000) {
        let members: String = (start..start + 1000).map(|it| format!(" {it}")).collect();
        assert_eq!(client.run(&format!("sadd s{members}")), ":1000");
    }
    assert_eq!(client.run("setrange text 1200 x"), ":1201");
    for line in ["sort s limit 0 1", "sunioncard 2 s s", "zinter 1 s", "lcs text text idx"] {
        client.engine.budget.set_ceiling(0);
        assert!(client.run(line).starts_with(LACK), "{line}");
        client.engine.budget.set_ceiling(1 << 30);
        assert!(!client.run(line).starts_with('-'), "{line}");
    }
}

#[test]
fn a_script_is_rolled_back_before_a_reply_takes_all_memory() {
    let mut client = Client::new();
    assert_eq!(client.run("sadd s member"), ":1");
    client.engine.budget.set_ceiling(0);
    let script = "redis.call('incr','n')redis.pcall('srandmember','s',-1e6)";
    assert!(client.run(&format!("eval {script} 2 n s")).starts_with(LACK));
    assert_eq!(client.run("exists n"), ":0");
    let stats = client.run("info commandstats");
    let of_command = stats.split("cmdstat_").find(|it| it.starts_with("srandmember:"));
    assert!(of_command.is_some_and(|it| it.contains("failed_calls=1")), "{stats}");
}

#[test]
fn a_script_is_rolled_back_before_its_logged_writes_take_all_memory() {
    let mut client = Client::new();
    let mut reader = client.follow();
    let script = "local\tv=('x'):rep(1e5)for\ti=1,100\tdo\tredis.call('set',i,v)end";
    let line = format!("eval {script} 0");
    client.engine.budget.set_ceiling(0);
    assert!(client.run(&line).starts_with(LACK));
    assert_eq!(client.run("dbsize"), ":0");
    assert_eq!(logged_commands(&mut reader).len(), 0);

    client.engine.budget.set_ceiling(1 << 40);
    assert!(!client.run(&line).starts_with('-'));
    assert_eq!(client.run("dbsize"), ":100");
    let sets = logged_commands(&mut reader).into_iter().filter(|it| it.len() == 3);
    assert!(sets.map(|it| it[1].clone()).eq((1..=100).map(|key| key.to_string().into_bytes())));
}
