//! The arguments of MIGRATE.

use super::by_key::Login;
use std::ops::Range;
use tessera_table::values::integer;
use tessera_table::{Args, Fail};

/// The position of the only key, or of an empty text if keys stand behind KEYS.
pub const KEY: usize = 3;
/// The position of the first option.
const OPTIONS: usize = 6;
/// The time limit in milliseconds where none is given.
const TIMEOUT: u64 = 1000;

/// Whether an argument is a name or password for the other server.
pub fn is_login(args: Args<'_>, at: usize) -> bool {
    let is_behind = |word, distance| at >= OPTIONS + distance && args.is(at - distance, word);
    is_behind("auth", 1) || is_behind("auth2", 1) || is_behind("auth2", 2)
}

/// The positions of the keys.
pub fn keys(args: Args<'_>) -> Range<usize> {
    let mut at = OPTIONS;
    while at < args.len() && args.at(KEY).is_empty() {
        if args.is(at, "keys") {
            return at + 1..args.len();
        }
        at += 1 + values_of(args, at);
    }
    KEY..KEY + 1
}

/// How many values belong to an option.
fn values_of(args: Args<'_>, at: usize) -> usize {
    if args.is(at, "auth") { 1 } else { 2 * usize::from(args.is(at, "auth2")) }
}

/// The arguments beside the address and the keys.
#[derive(Default)]
pub struct Options {
    /// COPY: the keys stay here too.
    pub copy: bool,
    /// REPLACE: they may exist at the target.
    pub replace: bool,
    /// AUTH or AUTH2.
    pub login: Option<Login>,
    /// How long the target may be silent.
    pub timeout_ms: u64,
    /// The database at the target.
    pub target_db: i64,
}

impl Options {
    /// Reads them from a call of MIGRATE.
    pub fn parse(args: Args<'_>) -> Result<Options, Fail> {
        let mut options = Options::default();
        let mut at = OPTIONS;
        while at < args.len() {
            let values = values_of(args, at);
            if at + values >= args.len() {
                return Err(Fail::Syntax);
            }
            if values > 0 {
                let user = (values == 2).then(|| args.at(at + 1).to_vec());
                options.login = Some(Login { user, password: args.at(at + values).to_vec() });
            } else if args.is(at, "copy") {
                options.copy = true;
            } else if args.is(at, "replace") {
                options.replace = true;
            } else if args.is(at, "keys") {
                if !args.at(KEY).is_empty() {
                    return Err(Fail::text(
                        "ERR When using MIGRATE KEYS option, the key argument must be set to the \
                         empty string",
                    ));
                }
                break;
            } else {
                return Err(Fail::Syntax);
            }
            at += 1 + values;
        }
        let timeout = u64::try_from(integer(args.at(5))?).unwrap_or(0);
        options.timeout_ms = if timeout == 0 { TIMEOUT } else { timeout };
        options.target_db = integer(args.at(4))?;
        Ok(options)
    }
}
