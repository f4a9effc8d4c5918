//! The names of commands on a server, and names that are unknown.

use crate::harness::{Client, logged};
use tessera_config::{Config, Source, load};
use tessera_engine::check_renamed;

fn config(text: &str) -> Config {
    let loaded = load(Config::default(), [Source::new("redis.conf", text)], &mut |_| Ok(vec![]));
    loaded.expect("good lines").config
}

#[test]
fn unknown_names_are_in_no_reply() {
    let mut client = Client::new();
    client.expect(&[
        ("client nonsense", "-ERR unknown subcommand 'nonsense'. Try CLIENT HELP."),
        ("evil", "-ERR unknown command 'evil', with args beginning with: "),
        ("command info evil", "*1|$-1"),
        ("command docs evil", "*0"),
    ]);
}

#[test]
fn an_unknown_command_spoils_a_transaction() {
    Client::new().expect(&[
        ("multi", "+OK"),
        ("set k v", "+QUEUED"),
        ("evil", "-ERR unknown command 'evil', with args beginning with: "),
        ("exec", "-EXECABORT Transaction discarded because of previous errors."),
        ("get k", "$-1"),
    ]);
}

#[test]
fn a_command_that_was_removed_is_unknown_and_in_no_list() {
    let mut client = Client::with(config("rename-command FLUSHALL \"\"\nrename-command ACL \"\""));
    let before = Client::new().run("command count");
    client.expect(&[
        ("set k v", "+OK"),
        ("flushall", "-ERR unknown command 'flushall', with args beginning with: "),
        ("FlushAll async", "-ERR unknown command 'FlushAll', with args beginning with: 'async' "),
        ("get k", "$1|v"),
        ("acl list", "-ERR unknown command 'acl', with args beginning with: 'list' "),
        ("command info flushall", "*1|$-1"),
        ("command list filterby pattern flusha*", "*0"),
        ("command docs flushall", "*0"),
        ("multi", "+OK"),
        ("flushall", "-ERR unknown command 'flushall', with args beginning with: "),
        ("exec", "-EXECABORT Transaction discarded because of previous errors."),
    ]);
    let count = |reply: &str| reply[1..].parse::<usize>().expect("an integer");
    assert_eq!(count(&client.run("command count")), count(&before) - 2);
}

#[test]
fn a_command_that_was_renamed_is_found_by_its_new_name_alone() {
    let mut client = Client::with(config(
        "rename-command CONFIG secret-config\nrename-command SET put\nrename-command module part\n\
         rename-command del SET",
    ));
    let mut log = client.follow();
    client.expect(&[
        (
            "config get port",
            "-ERR unknown command 'config', with args beginning with: 'get' 'port' ",
        ),
        ("Secret-Config get port", "*2|$4|port|$4|6379"),
        ("secret-config get", "-ERR wrong number of arguments for 'config|get' command"),
        ("secret-config bad", "-ERR unknown subcommand 'bad'. Try CONFIG HELP."),
        ("put k v", "+OK"),
        ("put k", "-ERR wrong number of arguments for 'set' command"),
        ("get k", "$1|v"),
        ("part unload x", "-ERR Error unloading module: no such module with that name"),
        ("module list", "-ERR unknown command 'module', with args beginning with: 'list' "),
        ("command getkeys put k v", "*1|$1|k"),
        ("command getkeys del k", "-ERR Invalid command specified"),
        ("set k", ":1"),
        ("get k", "$-1"),
    ]);
    assert!(client.run("command info put").contains("|$3|set|"));
    assert!(client.run("command info secret-config|get").contains("|$10|config|get|"));
    assert_eq!(client.run("command info config|get"), "*1|$-1");
    // As in Redis: a replica must have the same names.
    assert_eq!(logged(&mut log), ["SELECT 0", "put k v", "set k"]);
}

#[test]
fn a_primary_s_commands_are_found_whatever_they_are_called_here() {
    let client = Client::with(config("rename-command FLUSHALL \"\"\nrename-command SET put"));
    for (name, known) in [("FLUSHALL", true), ("SET", true), ("put", true), ("evil", false)] {
        let span = tessera_resp::Span { start: 0, len: name.len() as u32 };
        let spans = [span];
        let args = tessera_table::Args::new(name.as_bytes(), &spans);
        assert_eq!(client.engine.prepare_replicated(args).command.is_some(), known, "{name}");
        let for_clients = client.engine.prepare(args).command.is_some();
        assert_eq!(for_clients, name == "put", "{name}");
    }
}

#[test]
fn names_that_cannot_be_given_are_refused_with_their_line() {
    tessera_commands::install();
    for (text, line, reason) in [
        ("port 1\nrename-command nosuch x", 2, "No such command in rename-command"),
        ("rename-command get SET", 1, "Target command name already exists"),
        ("rename-command get \"\"\nrename-command GET x", 2, "No such command in rename-command"),
    ] {
        let error = check_renamed(&config(text)).expect_err(text);
        assert_eq!((error.line_number, error.reason.as_str()), (line, reason), "{text}");
    }
    let chain = "rename-command get a\nrename-command a b\nrename-command set get";
    assert!(check_renamed(&config(chain)).is_ok());
}

#[test]
fn without_a_disk_nothing_is_saved() {
    let mut client = Client::with(config("save 900 1\nappendonly yes"));
    for line in ["save", "bgsave", "bgsave schedule", "bgrewriteaof"] {
        assert_eq!(client.run(line), "-ERR there is no disk here", "{line}");
    }
    client.expect(&[
        ("bgsave now", "-ERR syntax error"),
        ("lastsave", ":0"),
        (
            "waitaof 1 0 0",
            "-ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.",
        ),
        ("config get save", "*2|$4|save|$5|900 1"),
        ("config get appendonly", "*2|$10|appendonly|$3|yes"),
    ]);
}
