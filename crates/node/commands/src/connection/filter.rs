//! The filters of CLIENT LIST and CLIENT KILL, which are those of Valkey 9.

use tessera_engine::client::registry::Condition;
use tessera_engine::{ClientFilter, ClientKind, Cx};
use tessera_table::values::integer;
use tessera_table::{Args, Fail};

/// The filters in the syntax of the command table.
macro_rules! syntax {
    () => {
        "[TYPE <NORMAL|MASTER|PRIMARY|SLAVE|REPLICA|PUBSUB>] [ID <client-id [client-id ...]>] \
         [USER username] [ADDR ip-port] [LADDR ip-port] [SKIPME <YES|NO>] [MAXAGE maxage] \
         [NAME name] [IDLE idle] [FLAGS flags] [LIB-NAME lib-name] [LIB-VER lib-ver] [DB db] \
         [CAPA capa] [IP ip] [NOT-TYPE <NORMAL|MASTER|PRIMARY|SLAVE|REPLICA|PUBSUB>] \
         [NOT-ID <client-id [client-id ...]>] [NOT-USER username] [NOT-ADDR ip-port] \
         [NOT-LADDR ip-port] [NOT-NAME name] [NOT-FLAGS flags] [NOT-LIB-NAME lib-name] \
         [NOT-LIB-VER lib-ver] [NOT-DB db] [NOT-CAPA capa] [NOT-IP ip]"
    };
}
pub(super) const LIST_SYNTAX: &str = syntax!();
pub(super) const KILL_SYNTAX: &str = concat!("<old-format|<", syntax!(), ">>");

/// The flags of clients in Valkey 9.1. Some of them are never set here.
const FLAGS: &[u8] = b"bcdeirtuxABEIMNOPRSTU";

/// The subcommand that a filter is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FilterUse {
    List,
    /// The caller is left out, unless it says `SKIPME no`.
    Kill,
}

/// Reads the arguments behind the subcommand. `databases` is how many the server has.
pub(super) fn parse(
    cx: &Cx<'_>,
    args: Args<'_>,
    databases: usize,
    purpose: FilterUse,
) -> Result<ClientFilter, Fail> {
    let me = cx.session.info.id;
    let mut filter = ClientFilter::default();
    filter.except = (purpose == FilterUse::Kill).then_some(me);
    let mut at = 2;
    while at < args.len() {
        let option = String::from_utf8_lossy(args.at(at)).to_ascii_uppercase();
        let value = args.get(at + 1).ok_or(Fail::Syntax)?;
        let must_hold = !option.starts_with("NOT-");
        let mut values = 1;
        match option.as_str() {
            "SKIPME" if args.is(at + 1, "yes") => filter.except = Some(me),
            "SKIPME" if args.is(at + 1, "no") => filter.except = None,
            "MAXAGE" => filter.add(Condition::Age(seconds(value, "maxage")?), true),
            "IDLE" => filter.add(Condition::Idle(seconds(value, "idle")?), true),
            "ID" | "NOT-ID" => {
                values += args.from(at + 2).take_while(|word| integer(word).is_ok()).count();
                let ids = args.from(at + 1).take(values).map(|word| id(word, purpose));
                filter.add(Condition::Ids(ids.collect::<Result<_, _>>()?), must_hold);
            }
            _ => filter.add(condition(cx, &option, value, databases)?, must_hold),
        }
        at += 1 + values;
    }
    Ok(filter)
}

/// The condition of an option that has one value, and may begin with `NOT-`.
fn condition(cx: &Cx<'_>, option: &str, value: &[u8], databases: usize) -> Result<Condition, Fail> {
    let negated = option.strip_prefix("NOT-");
    let text = String::from_utf8_lossy(value);
    let letters = |what: &str, known: &[u8]| {
        if value.iter().all(|letter| known.contains(letter)) {
            return Ok(known.iter().copied().filter(|letter| value.contains(letter)).collect());
        }
        let which = if negated.is_some() { option } else { "provided" };
        Err(Fail::text(format!("ERR Unknown {what} found in the {which} filter: {text}")))
    };
    Ok(match negated.unwrap_or(option) {
        "TYPE" => Condition::Kind(client_kind(value)?),
        "ADDR" => Condition::Address(value.to_vec()),
        "LADDR" => Condition::LocalAddress(value.to_vec()),
        "IP" => Condition::Ip(value.to_vec()),
        "USER" if cx.engine.acl.get(value).is_some() => Condition::User(value.to_vec()),
        "USER" => return Err(Fail::text(format!("ERR No such user '{text}'"))),
        "NAME" => Condition::Name(value.to_vec()),
        "LIB-NAME" => Condition::Library(value.to_vec()),
        "LIB-VER" => Condition::LibraryVersion(value.to_vec()),
        "DB" => Condition::Database(database(value, option, databases)?),
        "FLAGS" => Condition::Flags(letters("flags", FLAGS)?),
        "CAPA" => Condition::Capabilities(letters("capa", b"r")?),
        _ => return Err(Fail::Syntax),
    })
}

/// Reads an id.
fn id(word: &[u8], purpose: FilterUse) -> Result<u64, Fail> {
    match integer(word) {
        Ok(id @ 1..) => Ok(id.unsigned_abs()),
        Ok(_) => Err(Fail::text("ERR client-id should be greater than 0")),
        Err(_) if purpose == FilterUse::List => Err(Fail::Syntax),
        // Clients of Redis 7.2 know the end of this text, and those of Valkey 8.1 its beginning.
        Err(_) => Err(Fail::text("ERR syntax error: client-id should be greater than 0")),
    }
}

fn number(word: &[u8], name: &str) -> Result<i64, Fail> {
    integer(word).map_err(|_| Fail::text(format!("ERR {name} is not an integer or out of range")))
}

fn seconds(word: &[u8], name: &str) -> Result<u64, Fail> {
    let seconds = u64::try_from(number(word, name)?).ok().filter(|&seconds| seconds > 0);
    seconds.ok_or_else(|| Fail::text(format!("ERR {name} should be greater than 0")))
}

fn database(word: &[u8], name: &str, databases: usize) -> Result<usize, Fail> {
    let last = databases - 1;
    let index = usize::try_from(number(word, name)?).ok().filter(|&index| index <= last);
    index.ok_or_else(|| Fail::text(format!("ERR {name} number should be between 0 and {last}")))
}

/// The kind of clients that a word names.
fn client_kind(word: &[u8]) -> Result<ClientKind, Fail> {
    let text = String::from_utf8_lossy(word);
    Ok(match text.to_ascii_lowercase().as_str() {
        "normal" => ClientKind::Normal,
        "master" | "primary" => ClientKind::Primary,
        "slave" | "replica" => ClientKind::Replica,
        "pubsub" => ClientKind::PubSub,
        "link" => ClientKind::Link,
        _ => return Err(Fail::text(format!("ERR Unknown client type '{text}'"))),
    })
}
