//! ACL: users, what they may do, and what was denied.

use super::{ALWAYS, SERVER};
use tessera_acl::{Selected, Selector};
use tessera_engine::client::acl::access;
use tessera_engine::client::shared::change::Change;
use tessera_engine::handlers::container::{container, help};
use tessera_engine::wait::deferred::{Task, UserQuery};
use tessera_engine::{CommandEntry, Cx, Db, Engine, Handler};
use tessera_resp::Reply;
use tessera_table::values::integer;
use tessera_table::{Args, Command, Done, Fail, Flags, OwnedArgs, index};

const USERS: &str = "O(N) for N users";
const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];
const OPEN: Flags = ALWAYS.union(Flags::NOSCRIPT);
const ADMIN: Flags = OPEN.union(Flags::ADMIN);

/// The arguments after the subcommand's name are secret.
const NAMES_AND_RULES: fn(Args<'_>, usize) -> bool = |_, at| at > 1;

const fn sub(
    name: &'static str,
    arity: i32,
    (handler, flags): (Handler, Flags),
    complexity: &'static str,
    summary: &'static str,
    syntax: &'static str,
) -> CommandEntry {
    CommandEntry::new(name, arity, handler)
        .flags(flags)
        .doc(SERVER, "6.0.0", complexity, summary, syntax)
}

pub(super) const ACL: CommandEntry = CommandEntry::new("acl", -2, container)
    .doc(SERVER, "6.0.0", "Depends on subcommand.", "Manages users and permissions.", "")
    .subcommands(&[
        sub(
            "cat",
            -2,
            (cat, OPEN),
            "O(N) for N commands",
            "Lists the command categories, or the commands in one.",
            "[category]",
        ),
        sub(
            "deluser",
            -3,
            (deluser, ADMIN),
            "O(1), amortized",
            "Deletes users and disconnects their clients.",
            "<username>...",
        )
        .hides_if(NAMES_AND_RULES)
        .tips(ALL_NODES),
        sub(
            "dryrun",
            -4,
            (|_, cx, args| ask(dryrun, cx, args), ADMIN),
            "O(1)",
            "Checks whether a user may run a command.",
            "username command [<arg>...]",
        )
        .since("7.0.0"),
        sub("genpass", -2, (genpass, OPEN), "O(1)", "Returns a random password.", "[bits]"),
        sub(
            "getuser",
            3,
            (|_, cx, args| ask(getuser, cx, args), ADMIN),
            "O(N) for N rules",
            "Describes a user.",
            "username",
        )
        .hides_if(NAMES_AND_RULES),
        sub("help", 2, (show_help, ALWAYS), "O(1)", "Shows the subcommands.", ""),
        sub(
            "list",
            2,
            (|_, cx, args| ask(list, cx, args), ADMIN),
            USERS,
            "Lists the users with their rules.",
            "",
        ),
        sub("load", 2, (load, ADMIN), USERS, "Reads the users from the ACL file.", ""),
        sub(
            "log",
            -2,
            (log, ADMIN),
            "O(N) for N entries shown",
            "Lists recent denials.",
            "[count|RESET]",
        ),
        sub("save", 2, (save, ADMIN), USERS, "Writes the users to the ACL file.", "")
            .tips(ALL_NODES),
        sub(
            "setuser",
            -3,
            (setuser, ADMIN),
            "O(N) for N rules",
            "Creates or changes a user.",
            "username [<rule>...]",
        )
        .hides_if(NAMES_AND_RULES)
        .tips(ALL_NODES),
        sub(
            "shared",
            -3,
            (super::shared::users, ADMIN),
            "O(N) for N rules or listed users",
            "Lists or changes the users that the cluster shares.",
            "<LIST|SETUSER|DELUSER|UNSET> [<arg>...]",
        )
        .hides_if(NAMES_AND_RULES),
        sub(
            "users",
            2,
            (|_, cx, args| ask(users, cx, args), ADMIN),
            USERS,
            "Lists the user names.",
            "",
        ),
        sub("whoami", 2, (whoami, OPEN), "O(1)", "Returns the connection's user name.", ""),
    ]);

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "ACL",
        &[
            "CAT [<category>]",
            "    The categories of commands, or the commands of one.",
            "DELUSER <username> [<username> ...]",
            "    Delete users, and disconnect their clients.",
            "DRYRUN <username> <command> [<arg> ...]",
            "    Whether a user may run a command. It is not run.",
            "GETUSER <username>",
            "    The passwords (hashed) and rules of a user.",
            "GENPASS [<bits>]",
            "    A random password of 256 bits, or of as many as are wanted.",
            "LIST",
            "    The users with their rules, as they stand in a configuration file.",
            "LOAD",
            "    Read the users from the ACL file.",
            "LOG [<count> | RESET]",
            "    What was denied lately, the newest first; or forget it.",
            "SAVE",
            "    Write the users to the ACL file.",
            "SETUSER <username> [<rule> ...]",
            "    Create or change a user. All rules hold, or none.",
            "SHARED (LIST|SETUSER|DELUSER|UNSET) [<arg> ...]",
            "    List or change the users that the cluster shares.",
            "USERS",
            "    The names of the users.",
            "WHOAMI",
            "    The name of this client's user.",
        ],
    );
    Ok(())
}

fn cat(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    match args.len() {
        2 => {
            cx.reply.array(index::categories().count());
            index::categories().for_each(|name| cx.reply.bulk(&name.as_bytes()[1..]));
        }
        3 => {
            let Some(category) = index::categories().find(|name| args.is(2, &name[1..])) else {
                let name = &args.at(2)[..args.at(2).len().min(128)];
                let name = String::from_utf8_lossy(name);
                return Err(Fail::text(format!("ERR Unknown category '{name}'")));
            };
            let is_in =
                |&(command, _): &(&Command, _)| command.category_names().any(|it| it == category);
            let names: Vec<String> = cx
                .engine
                .commands_of_role()
                .filter(is_in)
                .map(|(command, parent)| index::joined_name(command, parent))
                .collect();
            cx.reply.array(names.len());
            names.iter().for_each(|name| cx.reply.bulk(name.as_bytes()));
        }
        _ => return Err(wrong_number(args)),
    }
    Ok(())
}

/// The error of a subcommand whose arity is checked with its words.
fn wrong_number(args: Args<'_>) -> Fail {
    let name = String::from_utf8_lossy(args.at(1));
    Fail::text(format!(
        "ERR unknown subcommand or wrong number of arguments for '{name}'. Try ACL HELP."
    ))
}

fn deluser(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let names = names_to_delete(args)?;
    // Without shared settings, the proxy port forwards the command instead.
    if cx.session.is_proxied() {
        return cx.defer(Task::ChangeShared(Change::DeleteUsers(names)));
    }
    cx.defer(Task::DeleteUsers { names, client: cx.session.info.id })
}

/// The arguments of ACL DELUSER.
pub(super) fn names_to_delete(args: Args<'_>) -> Result<Vec<Vec<u8>>, Fail> {
    if args.from(2).any(|name| name == tessera_acl::DEFAULT) {
        return Err(Fail::text("ERR The 'default' user cannot be removed"));
    }
    Ok(args.from(2).map(<[u8]>::to_vec).collect())
}

fn setuser(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let name = user_name(args.at(2))?;
    let rules = args.from(3).map(<[u8]>::to_vec).collect();
    // Without shared settings, the proxy port forwards the command instead.
    if cx.session.is_proxied() {
        return cx.defer(Task::ChangeShared(Change::SetUser { name, rules }));
    }
    cx.defer(Task::SetUser { name, rules, client: cx.session.info.id })
}

/// The name in ACL SETUSER.
pub(super) fn user_name(name: &[u8]) -> Result<Vec<u8>, Fail> {
    if name.is_empty() {
        return Err(Fail::text("ERR Usernames can't be empty"));
    }
    if !tessera_acl::is_name(name) {
        return Err(Fail::text("ERR Usernames can't contain spaces or null characters"));
    }
    Ok(name.to_vec())
}

fn check_file(cx: &Cx<'_>) -> Done {
    if cx.config.general.aclfile.is_empty() {
        return Err(Fail::text(
            "ERR This instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER \
             command and then issue a CONFIG REWRITE (assuming you have a configuration file set) in order to store users \
             in the configuration.",
        ));
    }
    Ok(())
}

fn load(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_file(cx)?;
    cx.defer(Task::LoadUsers { client: cx.session.info.id })
}

fn save(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    check_file(cx)?;
    cx.defer(Task::SaveUsers)
}

fn whoami(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.bulk(&cx.engine.acl.of(cx.session).name);
    Ok(())
}

/// Replies to a subcommand that reads users.
fn ask(query: UserQuery, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let selected = access::selected(cx.engine, cx.session);
    if cx.may_block || cx.session.is_primary {
        return query(cx.engine, args, selected, cx.reply);
    }
    // An ACL SETUSER before it in the same transaction is carried out first.
    cx.defer(Task::QueryUsers(query, OwnedArgs::new(args), selected))
}

fn users(engine: &Engine, _: Args<'_>, _: Selected, reply: &mut Reply) -> Done {
    let accounts = engine.acl.all();
    reply.array(accounts.len());
    accounts.iter().for_each(|account| reply.bulk(&account.name));
    Ok(())
}

fn list(engine: &Engine, _: Args<'_>, _: Selected, reply: &mut Reply) -> Done {
    let lines = engine.acl.user_lines();
    reply.array(lines.len());
    lines.iter().for_each(|line| reply.bulk(line));
    Ok(())
}

fn getuser(engine: &Engine, args: Args<'_>, _: Selected, reply: &mut Reply) -> Done {
    let Some(account) = engine.acl.get(args.at(2)) else {
        reply.null();
        return Ok(());
    };
    let user = account.user();
    // Clients that are written for Redis do not know this field.
    let has_databases = user.selectors.iter().any(|selector| !selector.databases.are_all());
    reply.map(6 + usize::from(has_databases));
    reply.bulk(b"flags");
    let flags = user.flags();
    reply.set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.bulk(b"passwords");
    let passwords = user.passwords.in_order();
    reply.array(passwords.len());
    passwords.for_each(|(hash, ())| reply.bulk(hash.to_string().as_bytes()));
    let (root, others) = user.selectors.split_first().expect("there is always one");
    describe(reply, root, has_databases);
    reply.bulk(b"selectors");
    reply.array(others.len());
    for selector in others {
        reply.map(3 + usize::from(has_databases));
        describe(reply, selector, has_databases);
    }
    Ok(())
}

/// The parts of a selector.
fn describe(reply: &mut Reply, selector: &Selector, has_databases: bool) {
    reply.bulk(b"commands");
    reply.bulk(selector.commands.describe().as_bytes());
    reply.bulk(b"keys");
    reply.bulk(&selector.describe_keys());
    reply.bulk(b"channels");
    reply.bulk(&selector.describe_channels());
    if has_databases {
        reply.bulk(b"databases");
        reply.bulk(selector.databases.describe().as_bytes());
    }
}

fn dryrun(engine: &Engine, args: Args<'_>, selected: Selected, reply: &mut Reply) -> Done {
    let text = |at| String::from_utf8_lossy(args.at(at)).into_owned();
    let Some(account) = engine.acl.get(args.at(2)) else {
        return Err(Fail::text(format!("ERR User '{}' not found", text(2))));
    };
    let call = args.tail(3);
    let Some(entry @ (command, _)) = index::find(call) else {
        return Err(Fail::text(format!("ERR Command '{}' not found", text(3))));
    };
    if !command.takes(call.len()) {
        return Err(Fail::Arity(index::full_name(command).into()));
    }
    match account.user().check(entry, call, selected) {
        Ok(()) => reply.ok(),
        Err(denied) => reply.bulk(&denied.in_full(&account.name, command, call)),
    }
    Ok(())
}

fn genpass(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    const MOST_BITS: i64 = 4096;
    let bits = match args.len() {
        2 => 256,
        3 => integer(args.at(2))?,
        _ => return Err(wrong_number(args)),
    };
    if !(1..=MOST_BITS).contains(&bits) {
        return Err(Fail::text(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to {MOST_BITS}"
        )));
    }
    let digits = (bits as usize).div_ceil(4);
    let mut bytes = vec![0; digits.div_ceil(2)];
    cx.engine.host().fill_random(&mut bytes)?;
    let mut password: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    password.truncate(digits);
    cx.reply.bulk(password.as_bytes());
    Ok(())
}

fn log(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    const USUAL: usize = 10;
    let log = &cx.engine.acl.log;
    let count = match args.len() {
        2 => USUAL,
        3 if args.is(2, "reset") => {
            log.clear();
            cx.reply.ok();
            return Ok(());
        }
        3 => usize::try_from(integer(args.at(2))?).unwrap_or(0),
        _ => return Err(wrong_number(args)),
    };
    let entries = log.newest(count);
    let reply = &mut *cx.reply;
    reply.array(entries.len());
    for logged in entries {
        let entry = &logged.entry;
        reply.map(10);
        reply.bulk(b"count");
        reply.integer(logged.count as i64);
        for (name, value) in [
            ("reason", entry.reason.word().as_bytes()),
            ("context", entry.context.word().as_bytes()),
            ("object", &entry.object),
            ("username", &entry.user),
        ] {
            reply.bulk(name.as_bytes());
            reply.bulk(value);
        }
        reply.bulk(b"age-seconds");
        let age = cx.now.0.saturating_sub(logged.updated.0) as f64 / 1000.0;
        reply.double_text(&age.to_string());
        reply.bulk(b"client-info");
        reply.bulk(entry.client.as_bytes());
        for (name, number) in [
            ("entry-id", logged.id),
            ("timestamp-created", logged.created.0),
            ("timestamp-last-updated", logged.updated.0),
        ] {
            reply.bulk(name.as_bytes());
            reply.integer(number as i64);
        }
    }
    Ok(())
}
