//! Users: what they may do, and what they are told when they may not.

use crate::harness::{Client, START};
use tessera_acl::Users;
use tessera_config::{Config, Source, load};
use tessera_engine::{Outcome, Park};

/// Another client of the same server, which has authenticated as a new user with these rules.
fn login(admin: &mut Client, name: &str, rules: &str) -> Client {
    admin.expect(&[(format!("acl setuser {name} on >p {rules}").trim_end(), "+OK")]);
    let mut client = admin.another();
    client.expect(&[(&format!("auth {name} p"), "+OK")]);
    client
}

const NO_KEY: &str = "-NOPERM No permissions to access a key";
const NO_CHANNEL: &str = "-NOPERM No permissions to access a channel";

fn no_command(user: &str, command: &str) -> String {
    format!("-NOPERM User {user} has no permissions to run the '{command}' command")
}

#[test]
fn a_user_runs_what_the_rules_allow() {
    let mut admin = Client::new();
    let mut app = login(&mut admin, "app", "~app:* +@read +set -hgetall +config|get");
    app.expect(&[
        ("set app:1 v", "+OK"),
        ("get app:1", "$1|v"),
        ("get other", NO_KEY),
        ("mget app:1 other", NO_KEY),
        ("hgetall app:h", &no_command("app", "hgetall")),
        ("del app:1", &no_command("app", "del")),
        ("config get port", "*2|$4|port|$4|6379"),
        ("config set port 1", &no_command("app", "config|set")),
        ("nosuch", "-ERR unknown command 'nosuch', with args beginning with: "),
        ("get", "-ERR wrong number of arguments for 'get' command"),
        ("auth default anything", "+OK"),
        ("get other", "$-1"),
        ("auth app p", "+OK"),
        ("get other", NO_KEY),
        ("reset", "+RESET"),
        ("acl whoami", "$7|default"),
    ]);
    // Nobody else is restricted.
    admin.expect(&[("set other v", "+OK"), ("acl whoami", "$7|default")]);
}

#[test]
fn keys_are_read_or_written() {
    let mut admin = Client::new();
    admin.run("set r:1 v");
    let mut app = login(&mut admin, "app", "%R~r:* %W~w:* +@all");
    app.expect(&[
        ("get r:1", "$1|v"),
        ("set r:1 w", NO_KEY),
        ("set w:1 v", "+OK"),
        ("get w:1", NO_KEY),
        ("set w:1 v get", NO_KEY),
        ("copy r:1 w:2", ":1"),
        ("copy w:1 r:2", NO_KEY),
        // Whether a key is there says nothing of its value.
        ("exists r:1", ":1"),
    ]);
}

#[test]
fn one_selector_must_allow_all_of_a_call() {
    let mut admin = Client::new();
    let mut app = login(&mut admin, "app", "(+get ~a*) (+set ~b*)");
    app.expect(&[
        ("get a1", "$-1"),
        ("set b1 v", "+OK"),
        ("get b1", NO_KEY),
        ("set a1 v", NO_KEY),
        ("del a1", &no_command("app", "del")),
    ]);
}

#[test]
fn channels_are_rights_of_their_own() {
    let mut admin = Client::new();
    let mut app = login(&mut admin, "app", "+@all ~* &news.*");
    app.expect(&[
        ("publish news.1 x", ":0"),
        ("publish other x", NO_CHANNEL),
        ("subscribe news.1 other", NO_CHANNEL),
        ("psubscribe news.[12]", NO_CHANNEL),
        ("psubscribe news.*", "*3|$10|psubscribe|$6|news.*|:1"),
    ]);
}

#[test]
fn rights_that_end_before_exec_do_not_hold() {
    let mut admin = Client::new();
    let mut app = login(&mut admin, "app", "~* +@all -hset");
    app.expect(&[
        ("multi", "+OK"),
        ("hset h a b", &no_command("app", "hset")),
        ("exec", "-EXECABORT Transaction discarded because of previous errors."),
        ("multi", "+OK"),
        ("set k v", "+QUEUED"),
        ("get k", "+QUEUED"),
    ]);
    admin.run("acl setuser app -set");
    app.expect(&[(
        "exec",
        "*2|-NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
         This command is no longer allowed for the following reason: no permission to execute the command or \
         subcommand|$-1",
    )]);
}

#[test]
fn a_script_has_the_rights_of_its_client() {
    let mut admin = Client::new();
    let mut app = login(&mut admin, "app", "~k* +@all -hset");
    let denied = app.run("eval return(redis.call('hset',KEYS[1],'a','b')) 1 k");
    let expected =
        "-ERR ACL failure in script: User app has no permissions to run the 'hset' command";
    assert!(denied.starts_with(expected), "{denied}");
    app.expect(&[
        ("eval return(redis.call('set',KEYS[1],'a')) 1 k", "+OK"),
        ("eval return(redis.acl_check_cmd('hset','k','a','b')) 0", "$-1"),
        ("eval return(redis.acl_check_cmd('get','k')) 0", ":1"),
        ("eval return(redis.acl_check_cmd('get','other')) 0", "$-1"),
        ("eval return(1) 1 other", NO_KEY),
    ]);
    let log = admin.run("acl log");
    assert!(log.contains("|$7|context|$3|lua|$6|object|$4|hset|"), "{log}");
}

#[test]
fn sort_reads_keys_that_its_elements_name() {
    let mut admin = Client::new();
    admin.expect(&[("rpush list 1 2", ":2"), ("set w_1 5", "+OK"), ("set w_2 3", "+OK")]);
    let mut few = login(&mut admin, "few", "~list ~w_* +@all");
    few.expect(&[
        ("sort list", "*2|$1|1|$1|2"),
        ("sort list by w_*", "-ERR BY option of SORT denied due to insufficient ACL permissions."),
        (
            "sort list get w_*",
            "-ERR GET option of SORT denied due to insufficient ACL permissions.",
        ),
    ]);
    let mut all = login(&mut admin, "all", "%R~* +sort");
    all.expect(&[("sort list by w_*", "*2|$1|2|$1|1")]);
}

#[test]
fn all_rules_hold_or_none() {
    let mut admin = Client::new();
    admin.expect(&[
        ("acl setuser app on ~a bogus", "-ERR Error in ACL SETUSER modifier 'bogus': Syntax error"),
        ("acl getuser app", "$-1"),
        ("acl setuser app ~a", "+OK"),
        (
            "acl setuser app ~b +nosuch",
            "-ERR Error in ACL SETUSER modifier '+nosuch': Unknown command or category name in ACL",
        ),
        (
            "acl setuser app (+get",
            "-ERR Unmatched parenthesis in acl selector starting at '(+get'.",
        ),
        (
            "acl list",
            "*2|$52|user app off sanitize-payload ~a resetchannels -@all\
             |$51|user default on nopass sanitize-payload ~* &* +@all",
        ),
    ]);
}

#[test]
fn users_are_described() {
    let mut admin = Client::new();
    admin.expect(&[
        ("acl setuser app on nopass ~a %R~b &c +get +@hash (~d -@all +set)", "+OK"),
        ("acl users", "*2|$3|app|$7|default"),
        (
            "acl getuser app",
            "*12|$5|flags|*3|$2|on|$6|nopass|$16|sanitize-payload|$9|passwords|*0\
             |$8|commands|$17|-@all +get +@hash|$4|keys|$7|~a %R~b|$8|channels|$2|&c\
             |$9|selectors|*1|*6|$8|commands|$10|-@all +set|$4|keys|$2|~d|$8|channels|$0|",
        ),
        ("acl deluser app nobody", ":1"),
        ("acl deluser default", "-ERR The 'default' user cannot be removed"),
        ("acl users", "*1|$7|default"),
        ("acl cat nosuch", "-ERR Unknown category 'nosuch'"),
        ("acl genpass", &format!("$64|{}", "ab".repeat(32))),
        ("acl genpass 5", "$2|ab"),
    ]);
    assert!(admin.run("acl cat").contains("|$8|keyspace|"));
    assert!(admin.run("acl cat scripting").contains("|$4|eval|"));
    assert!(admin.run("acl genpass 0").starts_with("-ERR ACL GENPASS argument must be"));
}

#[test]
fn a_dry_run_tells_what_would_be_denied() {
    let mut admin = Client::new();
    admin.expect(&[
        ("acl setuser app ~a +get +publish", "+OK"),
        ("acl dryrun app get a", "+OK"),
        ("acl dryrun app get b", "$49|User app has no permissions to access the 'b' key"),
        ("acl dryrun app set a b", "$52|User app has no permissions to run the 'set' command"),
        ("acl dryrun app publish c x", "$53|User app has no permissions to access the 'c' channel"),
        ("acl dryrun nobody get a", "-ERR User 'nobody' not found"),
        ("acl dryrun app nosuch", "-ERR Command 'nosuch' not found"),
        ("acl dryrun app get", "-ERR wrong number of arguments for 'get' command"),
        // Nobody has tried anything.
        ("acl log", "*0"),
    ]);
}

#[test]
fn what_was_denied_is_logged_once_for_all_alike() {
    let mut admin = Client::new();
    let mut app = login(&mut admin, "app", "~a +@all -hset");
    for line in ["hset a b c", "get b", "hset a b c", "hset a b c"] {
        assert!(app.run(line).starts_with("-NOPERM"));
    }
    app.now = START.plus(1500);
    assert!(app.run("auth app wrong").starts_with("-WRONGPASS"));
    admin.now = START.plus(2000);
    let log = admin.run("acl log");
    assert!(log.starts_with("*3|"), "{log}");
    let auth = "*20|$5|count|:1|$6|reason|$4|auth|$7|context|$8|toplevel|$6|object|$4|auth|$8|username|$3|app\
                |$11|age-seconds|$3|0.5|$11|client-info|";
    assert!(log["*3|".len()..].starts_with(auth), "{log}");
    let command = "|$5|count|:3|$6|reason|$7|command|$7|context|$8|toplevel|$6|object|$4|hset|";
    let key = "|$5|count|:1|$6|reason|$3|key|$7|context|$8|toplevel|$6|object|$1|b|";
    assert!(log.contains(command) && log.contains(key), "{log}");
    assert!(admin.run("acl log 1").starts_with("*1|"));
    admin.expect(&[("acl log reset", "+OK"), ("acl log", "*0")]);
    assert_eq!(admin.run("config set acllog-max-len 1"), "+OK");
    app.run("get b");
    app.run("get c");
    let log = admin.run("acl log");
    assert!(log.starts_with("*1|") && log.contains("|$6|object|$1|c|"), "{log}");
}

#[test]
fn descriptions_of_valkey_9_are_read() {
    let mut admin = Client::new();
    admin.expect(&[
        ("acl setuser app on nopass ~a &c alldbs -@all +get", "+OK"),
        ("acl setuser app (~b alldbs +set)", "+OK"),
        // Redis does not know `alldbs`, so it is not listed.
        ("acl setuser default alldbs", "+OK"),
    ]);
    let list = admin.run("acl list");
    assert!(list.contains("user app on") && !list.contains("alldbs"), "{list}");
}

#[test]
fn no_command_carries_data_out_of_the_allowed_databases_or_into_them() {
    const NO_DATABASE: &str = "-NOPERM No permissions to access database";
    let mut admin = Client::new();
    let mut app = login(&mut admin, "app", "~* +@all db=1");
    app.expect(&[
        ("move k 1", NO_DATABASE),
        ("copy k l db 1", NO_DATABASE),
        ("select 1", "+OK"),
        ("set k v", "+OK"),
        ("copy k l replace db 2", NO_DATABASE),
        ("copy k l db 1 db 2", NO_DATABASE),
        ("copy k l db 2 db 1", ":1"),
    ]);
    assert!(admin.run("acl list").contains(" resetchannels db=1 +@all"));
}

#[test]
fn a_user_may_have_very_many_rules() {
    tessera_commands::install();
    // With a search of all earlier rules for each, this would take minutes.
    let rules = (0..30_000).map(|n| format!(" >{n} ~{n} &{n} +select|{n}")).collect::<String>();
    let users = Users::of_file("x", format!("user a{rules}{rules}").as_bytes(), &Config::default());
    let line = users.expect("good rules").lines().remove(0);
    assert_eq!(line.split(|&byte| byte == b' ').count(), 4 * 30_000 + 6);
}

#[test]
fn clients_of_a_deleted_user_are_disconnected() {
    let mut admin = Client::new();
    let mut app = login(&mut admin, "app", "allkeys allchannels +@all");
    let other = login(&mut admin, "app", "");
    // Whoever deletes itself gets the reply first.
    app.expect(&[("acl deluser app", ":1")]);
    assert_eq!(app.outcome, Outcome::Close);
    let calls = app.host.calls.lock().unwrap().clone();
    assert_eq!(calls, [format!("disconnect {}", other.session.info.id)]);
    let mut late = admin.another();
    assert!(late.run("auth app p").starts_with("-WRONGPASS"));
}

#[test]
fn rights_that_end_are_taken_from_clients_that_use_them() {
    let mut admin = Client::new();
    let mut listener = login(&mut admin, "app", "~* +@all &news &pattern*");
    let mut waiting = login(&mut admin, "app", "");
    let other = login(&mut admin, "app", "");
    listener.run("subscribe news");
    assert_eq!(waiting.run("blpop queue 0"), "");
    admin.expect(&[("acl setuser app &other", "+OK")]);
    assert!(admin.host.calls.lock().unwrap().is_empty(), "nobody loses anything");
    admin.expect(&[("acl setuser app resetkeys resetchannels ~a", "+OK")]);
    let calls = admin.host.calls.lock().unwrap().clone();
    assert_eq!(calls, [format!("disconnect {}", listener.session.info.id)]);
    let replies = admin.host.replies.lock().unwrap().clone();
    let text = format!("{NO_KEY}\r\n").into_bytes();
    assert_eq!(replies, [(waiting.session.info.id, text)]);
    drop(other);
}

#[test]
fn wrong_passwords_are_answered_one_after_another() {
    let mut admin = Client::new();
    admin.run("acl setuser app on >p");
    let mut clients = [(); 3].map(|()| admin.another());
    assert!(clients[0].run("auth app wrong").starts_with("-WRONGPASS"));
    for (client, delay) in clients[1..].iter_mut().zip([10, 20]) {
        assert_eq!(client.run("auth app wrong"), "");
        let deadline = Some(START.plus(delay));
        assert_eq!(client.outcome, Outcome::Wait(Park::Blocked { deadline }));
    }
    let [_, late, _] = &clients;
    let reply = admin.engine.time_out(0, &late.session.info).expect("its time is up");
    assert!(reply.bytes.starts_with(b"-WRONGPASS"));
    // The right one is never held back.
    clients[0].expect(&[("auth app p", "+OK")]);
}

#[test]
fn a_transaction_cannot_try_many_passwords() {
    for (wrong, user) in [(3, "$4|boss"), (200, "$3|app")] {
        let mut admin = Client::new();
        admin.run("acl setuser boss on >secret +@all");
        let mut app = login(&mut admin, "app", "+multi +exec +acl|whoami");
        app.run("multi");
        (0..wrong).for_each(|_| app.expect(&[("auth boss wrong", "+QUEUED")]));
        app.run("auth boss secret");
        app.run("exec");
        app.expect(&[("acl whoami", user), ("auth boss secret", "+OK")]);
    }
}

#[test]
fn the_default_user_can_be_closed() {
    let mut admin = Client::new();
    let mut boss = login(&mut admin, "boss", "~* &* +@all");
    boss.expect(&[("acl setuser default off", "+OK")]);
    let mut stranger = admin.another();
    stranger.session.authenticated = stranger.engine.acl.admits_everybody();
    stranger.expect(&[("get k", "-NOAUTH Authentication required."), ("auth boss p", "+OK")]);
    boss.expect(&[("acl setuser default on", "+OK"), ("config set requirepass secret", "+OK")]);
    let mut another = admin.another();
    another.session.authenticated = another.engine.acl.admits_everybody();
    another.expect(&[("get k", "-NOAUTH Authentication required."), ("auth secret", "+OK")]);
}

#[test]
fn users_are_read_from_lines_and_written_back() {
    let text = "user boss on >p ~* &* +@all\nuser default off\nuser app ~a (+get ~b)\n";
    let loaded = load(Config::default(), [Source::new("redis.conf", text)], &mut |_| Ok(vec![]));
    let mut client = Client::with(loaded.expect("good lines").config);
    let users = Users::of_config(&client.engine.config()).expect("good rules");
    assert_eq!(users.disabled().collect::<Vec<_>>(), ["app", "default"]);
    let put = |client: &Client, users| {
        let mut expelled = Vec::new();
        client.engine.put_users(0, users).disconnect(&client.engine, |id| {
            expelled.push(id);
            true
        });
        expelled
    };
    assert!(put(&client, users).is_empty());
    client.expect(&[("auth boss p", "+OK"), ("acl users", "*3|$3|app|$4|boss|$7|default")]);

    // Reading the written lines gives the same users.
    let lines = client.engine.acl.user_lines();
    let file = lines.join(&b'\n');
    let again = Users::of_file("users.acl", &file, &client.engine.config()).expect("good rules");
    assert!(put(&client, again).is_empty());
    assert_eq!(client.engine.acl.user_lines(), lines);

    // A user that is no longer in the file is removed.
    let fewer = Users::of_file("users.acl", b"\n user boss on >p +@all\r\n", &Config::default());
    assert!(put(&client, fewer.expect("good rules")).is_empty());
    client.expect(&[("acl users", "*2|$4|boss|$7|default")]);
}

#[test]
fn a_bad_file_of_users_names_all_its_faults() {
    tessera_commands::install();
    let text = b"user a on\nuser a off\nmore\nuser b +nosuch\n";
    let faults = Users::of_file("x.acl", text, &Config::default()).expect_err("bad lines");
    let faults = faults.to_string();
    for fault in [
        "x.acl:2: Duplicate user 'a' found.",
        "x.acl:3 should start with user keyword followed by the username.",
        "x.acl:4: Error in applying operation '+nosuch': Unknown command",
    ] {
        assert!(faults.contains(fault), "{faults}");
    }
}

#[test]
fn a_transaction_sees_the_users_that_it_has_made() {
    Client::new().expect(&[
        ("multi", "+OK"),
        ("acl users", "+QUEUED"),
        ("acl setuser app +ping", "+QUEUED"),
        ("acl dryrun app ping", "+QUEUED"),
        ("acl users", "+QUEUED"),
        ("exec", "*4|*1|$7|default|+OK|+OK|*2|$3|app|$7|default"),
    ]);
}

#[test]
fn a_client_has_the_present_rights_of_its_present_user() {
    let mut admin = Client::new();
    login(&mut admin, "second", "~b +get");
    let mut client = login(&mut admin, "first", "~a +get");
    client.expect(&[("get a", "$-1"), ("auth second p", "+OK"), ("get a", NO_KEY)]);
    admin.expect(&[("acl setuser second resetkeys ~a", "+OK")]);
    client.expect(&[("get a", "$-1"), ("get b", NO_KEY)]);
}
