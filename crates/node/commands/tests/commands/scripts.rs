//! EVAL and its kin: what scripts may reach, how they are undone or told to others.

use crate::harness::{Client, logged};
use tessera_engine::{Outcome, Park};

/// Runs a script with keys and other arguments, and gives the reply with `|` for line breaks.
fn eval(client: &mut Client, script: &str, keys: &[&str], args: &[&str]) -> String {
    run(client, "eval", script, keys, args)
}

fn run(client: &mut Client, verb: &str, script: &str, keys: &[&str], args: &[&str]) -> String {
    let count = keys.len().to_string();
    let mut command = vec![verb, script, &count];
    command.extend_from_slice(keys);
    command.extend_from_slice(args);
    let reply = String::from_utf8(client.command(&command)).unwrap();
    reply.trim_end().replace("\r\n", "|")
}

#[test]
fn scripts_call_commands() {
    let mut client = Client::new();
    for (script, keys, args, reply) in [
        ("return redis.call('set', KEYS[1], ARGV[1])", &["a"][..], &["1"][..], "+OK"),
        ("return redis.call('get', KEYS[1])", &["a"], &[], "$1|1"),
        ("return redis.call('incr', KEYS[1]) + 1", &["a"], &[], ":3"),
        ("return redis.call('mget', KEYS[1], KEYS[2])", &["a", "b"], &[], "*2|$1|2|$-1"),
        (
            "return redis.pcall('lpush', KEYS[1], 1).err",
            &["a"],
            &[],
            "$65|WRONGTYPE Operation against a key holding the wrong kind of value",
        ),
        ("redis.call('select', 3) return redis.call('set', KEYS[1], 'three')", &["a"], &[], "+OK"),
        ("return redis.call('get', KEYS[1])", &["a"], &[], "$1|2"),
        ("return redis.call('blpop', KEYS[1], 0)", &["none"], &[], "$-1"),
        ("return redis.call('time')[1]", &[], &[], "$10|1700000000"),
    ] {
        assert_eq!(eval(&mut client, script, keys, args), reply, "{script}");
    }
    client.expect(&[("select 3", "+OK"), ("get a", "$5|three")]);
}

#[test]
fn what_scripts_may_not_do() {
    let mut client = Client::new();
    client.run("set a text");
    for (script, error) in [
        ("redis.call('nosuch')", "ERR Unknown command called from script"),
        ("redis.call('set', 'a')", "ERR Wrong number of args calling command from script"),
        ("redis.call('multi')", "ERR This Redis command is not allowed from script"),
        ("redis.call('eval', 'return 1', 0)", "ERR This Redis command is not allowed from script"),
        ("redis.call('incr', 'a')", "ERR value is not an integer or out of range"),
    ] {
        let reply = eval(&mut client, script, &["a"], &[]);
        let rest = reply.strip_prefix(&format!("-{error} script: ")).expect(&reply);
        assert_eq!(&rest[40..], ", on @user_script:1.", "{reply}");
    }
    let write = "return redis.call('set', KEYS[1], 1)";
    let reply = run(&mut client, "eval_ro", write, &["a"], &[]);
    assert!(reply.starts_with("-ERR Write commands are not allowed from read-only scripts."));
    client.expect(&[
        ("eval x", "-ERR wrong number of arguments for 'eval' command"),
        ("eval x y", "-ERR value is not an integer or out of range"),
        ("eval x -1", "-ERR Number of keys can't be negative"),
        ("eval x 1", "-ERR Number of keys can't be greater than number of args"),
        ("evalsha short 0", "-NOSCRIPT No matching script. Please use EVAL."),
    ]);
    assert_eq!(
        eval(&mut client, "return )", &[], &[]),
        "-ERR Error compiling script (new function): user_script:1: unexpected symbol near ')'"
    );
}

#[test]
fn scripts_are_known_by_their_digest() {
    let mut client = Client::new();
    let digest = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    let evalsha = format!("evalsha {digest} 0");
    client.expect(&[(&evalsha, "-NOSCRIPT No matching script. Please use EVAL.")]);
    assert_eq!(
        client.command(&["script", "load", "return 1"]),
        format!("$40\r\n{digest}\r\n").into_bytes()
    );
    client.expect(&[
        (&evalsha, ":1"),
        (&evalsha.to_uppercase(), ":1"),
        (&format!("script exists {digest} {}", "0".repeat(40)), "*2|:1|:0"),
        (&format!("script show {digest}"), "$8|return 1"),
        ("script flush", "+OK"),
        (&evalsha, "-NOSCRIPT No matching script. Please use EVAL."),
        (&format!("script exists {digest}"), "*1|:0"),
        ("script flush now", "-ERR SCRIPT FLUSH only support SYNC|ASYNC option"),
    ]);
}

#[test]
fn the_last_500_scripts_of_eval_are_kept() {
    let mut client = Client::new();
    let one = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    for number in 1..=500 {
        eval(&mut client, &format!("return {number}"), &[], &[]);
    }
    client.expect(&[(&format!("evalsha {one} 0"), ":1")]);
    // The second one was not used since.
    eval(&mut client, "return 501", &[], &[]);
    client.expect(&[
        (&format!("evalsha {one} 0"), ":1"),
        (
            "evalsha 7f923f79fe76194c868d7e1d0820de36700eb649 0",
            "-NOSCRIPT No matching script. Please use EVAL.",
        ),
    ]);
}

#[test]
fn the_writes_of_a_script_are_propagated_as_one() {
    let mut client = Client::new();
    client.run("set old x PX 5");
    let mut reader = client.follow();
    let mut logged_by = |client: &mut Client, script: &str| {
        eval(client, script, &["a", "b"], &[]);
        logged(&mut reader).into_iter().filter(|command| command != "SELECT 0").collect::<Vec<_>>()
    };
    for (script, log) in [
        ("return redis.call('get', KEYS[1])", &[][..]),
        ("redis.call('set', KEYS[1], 1)", &["set a 1"]),
        (
            "redis.call('incr', KEYS[1]) redis.call('expire', KEYS[1], 10)",
            &["MULTI", "incr a", "PEXPIREAT a 1700000010000", "EXEC"],
        ),
        ("redis.call('set', KEYS[1], 1) redis.call('incr', KEYS[1], 'x')", &["set a 1"]),
        (
            "redis.set_repl(redis.REPL_NONE) redis.call('set', KEYS[1], 1) \
             redis.set_repl(redis.REPL_ALL) redis.call('set', KEYS[2], 1)",
            &["set b 1"],
        ),
    ] {
        assert_eq!(logged_by(&mut client, script), log, "{script}");
    }
}

#[test]
fn undeclared_keys_are_locked_on_the_way() {
    let mut client = Client::new();
    let script = "for i = 1, 50 do redis.call('set', 'key:' .. i, i) end \
                  return redis.call('get', 'key:50')";
    for _ in 0..2 {
        assert_eq!(eval(&mut client, script, &["a"], &[]), "$2|50");
        assert_eq!(eval(&mut client, script, &[], &[]), "$2|50");
    }
    // The whole keyspace.
    assert_eq!(eval(&mut client, "return #redis.call('keys', '*')", &[], &[]), ":50");
    assert_eq!(eval(&mut client, "return redis.call('dbsize')", &["a"], &[]), ":50");
    let flush = "redis.call('flushall') return redis.call('set', KEYS[1], 'x')";
    assert_eq!(eval(&mut client, flush, &["a"], &[]), "+OK");
    client.expect(&[("dbsize", ":1")]);
    // The source does not show that these need it.
    let hidden = "redis.call('rpush', KEYS[1], 1) return redis.call(ARGV[1])";
    assert_eq!(eval(&mut client, hidden, &["l"], &["dbsize"]), ":2");
    let sort = "redis.call('set', 'w1', 'x') return redis.call('sort', KEYS[1], 'get', 'w*')[1]";
    assert_eq!(eval(&mut client, sort, &["l"], &[]), "$1|x");
}

#[test]
fn a_first_run_may_write_and_then_walk_the_keyspace() {
    let body = "redis.call('incr', KEYS[1]) return redis.call('dbsize')";
    let mut client = Client::new();
    assert_eq!(eval(&mut client, body, &["a"], &[]), ":1");
    client.expect(&[("get a", "$1|1")]);

    let mut client = Client::new();
    let library = format!("#!lua name=l\nredis.register_function('f', function(KEYS) {body} end)");
    client.command(&["function", "load", &library]);
    client.expect(&[("fcall f 1 a", ":1"), ("get a", "$1|1")]);
}

#[test]
fn scripts_in_transactions() {
    let mut client = Client::new();
    let mut reader = client.follow();
    client.expect(&[("multi", "+OK"), ("set a 1", "+QUEUED")]);
    assert_eq!(eval(&mut client, "return redis.call('incr', KEYS[1])", &["a"], &[]), "+QUEUED");
    client.expect(&[("exec", "*2|+OK|:2")]);
    assert_eq!(logged(&mut reader), ["MULTI", "SELECT 0", "set a 1", "incr a", "EXEC"]);
}

#[test]
fn blocked_clients_are_served_after_the_script() {
    let mut client = Client::new();
    let mut waiting = client.another();
    assert_eq!(waiting.run("blpop list 0"), "");
    let script = "redis.call('rpush', KEYS[1], 1, 2) return redis.call('rpop', KEYS[1])";
    assert_eq!(eval(&mut client, script, &["list"], &[]), "$1|2");
    let replies = client.host.replies.lock().unwrap().clone();
    assert_eq!(replies.len(), 1);
    assert_eq!(replies[0].1, b"*2\r\n$4\r\nlist\r\n$1\r\n1\r\n");
}

#[test]
fn in_a_cluster_keys_must_be_here_and_in_one_slot() {
    let mut client = Client::in_cluster();
    let error = |reply: String| reply.split(" script: ").next().unwrap().to_owned();
    assert_eq!(
        eval(&mut client, "return 1", &["a", "b"], &[]),
        "-CROSSSLOT Keys in request don't hash to the same slot"
    );
    let two = "redis.call('set', 'a', 1) return redis.call('set', 'b', 1)";
    assert_eq!(eval(&mut client, two, &[], &[]), "+OK");
    assert_eq!(
        error(eval(&mut client, &format!("#!lua\n{two}"), &[], &[])),
        "-ERR Script attempted to access keys that do not hash to the same slot"
    );
    let allowed = format!("#!lua flags=allow-cross-slot-keys\n{two}");
    assert_eq!(eval(&mut client, &allowed, &[], &[]), "+OK");
}

const LIBRARY: &str = "#!lua name=lib
local function get(keys) return redis.call('get', keys[1]) end
redis.register_function('set', function(keys, args) return redis.call('set', keys[1], args[1]) end)
redis.register_function{function_name='get', callback=get, flags={'no-writes'}, description='reads'}";

#[test]
fn functions_are_kept_in_libraries() {
    let mut client = Client::new();
    let load = |client: &mut Client, args: &[&str]| {
        let command = [&["function", "load"], args].concat();
        String::from_utf8(client.command(&command)).unwrap().trim_end().replace("\r\n", "|")
    };
    assert_eq!(load(&mut client, &[LIBRARY]), "$3|lib");
    assert_eq!(load(&mut client, &[LIBRARY]), "-ERR Library 'lib' already exists");
    assert_eq!(load(&mut client, &["REPLACE", LIBRARY]), "$3|lib");
    client.expect(&[
        ("fcall set 1 a 1", "+OK"),
        ("fcall GET 1 a", "$1|1"),
        ("fcall_ro get 1 a", "$1|1"),
        ("fcall_ro set 1 a 1", "-ERR Can not execute a script with write flag using *_ro command."),
        ("fcall none 0", "-ERR Function not found"),
        ("fcall set x", "-ERR Bad number of keys provided"),
        (
            "function list libraryname L*",
            "*1|*6|$12|library_name|$3|lib|$6|engine|$3|LUA|$9|functions|*2|*6|$4|name|$3|set|$11|\
             description|$-1|$5|flags|*0|*6|$4|name|$3|get|$11|description|$5|reads|$5|flags|*1|\
             +no-writes",
        ),
        (
            "function stats",
            "*4|$14|running_script|$-1|$7|engines|*2|$3|LUA|*4|$15|libraries_count|:1|$15|\
             functions_count|:2",
        ),
    ]);
    for (code, error) in [
        ("return 1", "Missing library metadata"),
        ("#!lua\nx", "Library name was not given"),
        (
            "#!lua name=a name=b\nx",
            "Invalid metadata value, name argument was given multiple times",
        ),
        ("#!js name=a\nx", "Engine 'js' not found"),
        ("#!lua name=a\nlocal a = 1", "No functions registered"),
        (
            "#!lua name=a\nredis.register_function('get', function() end)",
            "Function get already exists",
        ),
        (
            "#!lua name=a\nreturn )",
            "Error compiling function: user_function:2: unexpected symbol near ')'",
        ),
    ] {
        assert_eq!(load(&mut client, &[code]), format!("-ERR {error}"), "{code}");
    }

    // RESTORE accepts the output of DUMP.
    let dump = client.command(&["function", "dump"]);
    let start = dump.iter().position(|&byte| byte == b'\n').unwrap() + 1;
    let payload = &dump[start..dump.len() - 2];
    let restore = |client: &mut Client, policy: &str| {
        let args: [&[u8]; 4] = [b"function", b"restore", payload, policy.as_bytes()];
        String::from_utf8(client.command(&args)).unwrap().trim_end().to_owned()
    };
    assert_eq!(restore(&mut client, "append"), "-ERR Library lib already exists");
    assert_eq!(restore(&mut client, "replace"), "+OK");
    client.expect(&[
        ("function delete lib", "+OK"),
        ("function delete lib", "-ERR Library not found"),
    ]);
    assert_eq!(restore(&mut client, "flush"), "+OK");
    client.expect(&[("fcall get 1 a", "$1|1"), ("function flush", "+OK"), ("function list", "*0")]);
}

#[test]
fn changes_of_libraries_are_propagated() {
    let mut client = Client::new();
    let mut reader = client.follow();
    client.command(&["function", "load", LIBRARY]);
    client.run("fcall set 1 a 1");
    client.run("function delete lib");
    let logged: Vec<String> =
        logged(&mut reader).into_iter().filter(|command| command != "SELECT 0").collect();
    assert_eq!(logged[0], format!("function load {LIBRARY}"));
    assert_eq!(logged[1..], ["set a 1", "function delete lib"]);
}

#[test]
fn a_pause_of_writes_holds_back_scripts_that_say_that_they_write() {
    let mut client = Client::new();
    let body = "return redis.call('get', KEYS[1])";
    let (reads, writes) = (format!("#!lua flags=no-writes\n{body}"), format!("#!lua\n{body}"));
    let library = "#!lua name=l\nlocal function f(keys) return redis.call('get', keys[1]) end
redis.register_function{function_name='reads', callback=f, flags={'no-writes'}}
redis.register_function('writes', f)";
    assert_eq!(client.command(&["function", "load", library]), b"$1\r\nl\r\n");
    let digest = String::from_utf8(client.command(&["script", "load", &reads])).unwrap();
    let digest = digest.lines().nth(1).unwrap();
    client.expect(&[("client pause 10 WRITE", "+OK")]);
    for (verb, script, is_held) in [
        ("eval", &reads[..], false),
        ("evalsha", digest, false),
        ("eval_ro", &reads, false),
        ("fcall", "reads", false),
        ("eval", &writes, true),
        ("fcall", "writes", true),
        // It may write, for all that is known.
        ("eval", body, true),
        ("eval_ro", body, false),
    ] {
        client.outcome = Outcome::Next;
        let reply = run(&mut client, verb, script, &["k"], &[]);
        let expected = if is_held { "" } else { "$-1" };
        assert_eq!(reply, expected, "{verb} {script}");
        let waits = matches!(client.outcome, Outcome::Wait(Park::WritesPaused));
        assert_eq!(waits, is_held, "{verb} {script}");
    }
    // A transaction waits if one of its scripts does.
    let mut other = client.another();
    for (script, is_held) in [(&reads, false), (&writes, true)] {
        other.expect(&[("client unpause", "+OK")]);
        client.expect(&[("multi", "+OK")]);
        assert_eq!(run(&mut client, "eval", script, &["k"], &[]), "+QUEUED");
        other.expect(&[("client pause 10 WRITE", "+OK")]);
        client.run("exec");
        assert_eq!(matches!(client.outcome, Outcome::Wait(_)), is_held, "{script}");
        client.run("discard");
    }
}

#[test]
fn memory_stats_counts_scripts_and_libraries() {
    let mut client = Client::new();
    let are_empty = |client: &mut Client| {
        let stats = String::from_utf8(client.command(&["memory", "stats"])).unwrap();
        ["lua.caches\r\n:0\r", "functions.caches\r\n:0\r"].map(|field| stats.contains(field))
    };
    assert_eq!(are_empty(&mut client), [true, true]);
    eval(&mut client, "return 1", &[], &[]);
    assert_eq!(are_empty(&mut client), [false, true]);
    let library = "#!lua name=l\nredis.register_function('f', function() end)";
    client.command(&["function", "load", library]);
    assert_eq!(are_empty(&mut client), [false, false]);
}

#[test]
fn no_error_code_breaks_a_line_of_info() {
    let mut client = Client::new();
    for (text, code) in [
        ("a:b#c d", "a_b_c"),
        (r"a\tb\255 d", "a_b_"),
        (r"a\nb", "a"),
        ("alone", "ERR"),
        ("0123456789012345678901234567890 d", "ERR"),
    ] {
        client.run("config resetstat");
        client.command(&["eval", &format!("return {{err = '{text}'}}"), "0"]);
        let info = client.run("info errorstats");
        assert!(info.contains(&format!("Errorstats|errorstat_{code}:count=1|")), "{text}: {info}");
    }
}
