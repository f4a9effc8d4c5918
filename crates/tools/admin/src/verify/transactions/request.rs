//! The commands of a request, and the meaning of their replies.
//!
//! A request takes up to two *rounds*. The first opens a transaction, if it has one: commands
//! behind a MULTI that is refused would run one by one.

use tessera_client::{Redirection, Reply};
use tessera_slot::Slot;

use super::{KeyId, Outcome, QUEUES, Step, Value};
use crate::verify::refusal;

/// The bytes of a value in a string.
const WIDTH: usize = 12;
/// How long a take blocks, in seconds.
const BLOCK: &str = "0.05";

/// These scripts take a value for each key, or an empty string for a read.
const DECLARED: &str = "local r = {} for i = 1, #KEYS do if ARGV[i] == '' \
    then r[i] = redis.call('GET', KEYS[i]) \
    else r[i] = redis.call('APPEND', KEYS[i], ARGV[i]) end end return r";
const UNDECLARED: &str = "local r, n = {}, #ARGV / 2 for i = 1, n do if ARGV[n + i] == '' \
    then r[i] = redis.call('GET', ARGV[i]) \
    else r[i] = redis.call('APPEND', ARGV[i], ARGV[n + i]) end end return r";

/// The words of a command.
type Command = Vec<String>;

/// How the steps of a request are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// Each is a command, and a transaction of its own.
    Pipeline,
    /// The same, where a take blocks.
    Blocking,
    /// MGET.
    Gather,
    Multi,
    /// MULTI with one more command, whose reply is not checked.
    MultiWith(Extra),
    /// EVAL with all keys declared.
    Script,
    /// EVAL that declares so many of its keys.
    Undeclared(usize),
    /// WATCH and MGET for the reads, then MSET in a transaction. Each append has such a read.
    Watch,
}

/// A command that makes its transaction take another way across the shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extra {
    /// DBSIZE needs all shards.
    AllKeys,
    /// LCS combines two values.
    Combination,
    /// SORT with a pattern runs on copies.
    Pattern,
}

/// A request of a client. It is never sent again, unless it was redirected.
#[derive(Clone, Debug)]
pub struct Request {
    pub(super) form: Form,
    pub(super) steps: Vec<Step>,
    /// The names of the steps' keys.
    pub(super) names: Vec<(KeyId, String)>,
    /// It follows an ASK redirection.
    pub(super) is_asking: bool,
    /// The replies so far.
    pub replies: Vec<Reply>,
}

impl Step {
    pub(super) fn keys(&self) -> Vec<KeyId> {
        match self {
            Step::Append(key, ..) | Step::Read(key, _) | Step::Push(key, _) => vec![*key],
            Step::Take { from, to, .. } => from.iter().chain(to).copied().collect(),
        }
    }
}

fn command<'w>(words: impl IntoIterator<Item = &'w str>) -> Command {
    words.into_iter().map(str::to_owned).collect()
}

fn token(value: Value) -> String {
    format!("{value:0digits$} ", digits = WIDTH - 1)
}

impl Request {
    /// The names of its keys.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(|(_, name)| name.as_str())
    }

    /// The slot of its first key.
    pub fn slot(&self) -> Slot {
        Slot::of_key(self.names[0].1.as_bytes())
    }

    /// Whether it is one transaction, and that writes.
    pub fn is_atomic_write(&self) -> bool {
        (self.form != Form::Pipeline || self.steps.len() == 1)
            && self.steps.iter().any(|step| !matches!(step, Step::Read(..)))
    }

    /// The commands to send, once all earlier ones have their replies. There are none at the end.
    pub fn next_round(&self) -> Vec<Vec<String>> {
        let opening = self.opening();
        match self.replies.len() {
            count if count < opening.len() => opening,
            count if count > opening.len() => Vec::new(),
            _ if self.errors().next().is_some() => {
                Vec::from_iter(opening.contains(&command(["MULTI"])).then(|| command(["DISCARD"])))
            }
            _ => self.body(),
        }
    }

    /// The texts of the errors among its replies.
    pub fn errors(&self) -> impl Iterator<Item = &[u8]> {
        self.replies.iter().filter_map(|reply| match reply {
            Reply::Error(why) => Some(&why[..]),
            _ => None,
        })
    }

    /// Where it is to be sent again, if it was redirected as a whole. It then begins again.
    pub fn redirect(&mut self) -> Option<Redirection> {
        let to = self.errors().find_map(Redirection::read)?;
        self.results().iter().all(|(it, _)| matches!(it, Outcome::Refused(_))).then(|| {
            (self.replies, self.is_asking) = (Vec::new(), to.asks);
            to
        })
    }

    fn name(&self, key: KeyId) -> &str {
        self.names.iter().find(|(own, _)| *own == key).map_or("", |(_, name)| name)
    }

    fn opening(&self) -> Vec<Command> {
        let mut commands = Vec::from_iter(self.is_asking.then(|| command(["ASKING"])));
        if self.form == Form::Watch {
            let reads = self.steps.iter().filter(|step| matches!(step, Step::Read(..)));
            let keys = reads.map(|step| self.name(step.keys()[0]));
            commands
                .extend(["WATCH", "MGET"].map(|it| command([it].into_iter().chain(keys.clone()))));
        }
        if matches!(self.form, Form::Multi | Form::MultiWith(_) | Form::Watch) {
            commands.push(command(["MULTI"]));
        }
        commands
    }

    fn body(&self) -> Vec<Command> {
        let each = self.steps.iter().map(|step| self.command_of(step));
        let eval = |script: &str, declared: usize, again: usize| {
            let value = |step: &Step| match step {
                Step::Append(_, value, _) => token(*value),
                _ => String::new(),
            };
            let keys = self.keys().take(declared).chain(self.keys().take(again));
            let mut words = command(["EVAL", script, &declared.to_string()]);
            words.extend(keys.map(str::to_owned).chain(self.steps.iter().map(value)));
            vec![words]
        };
        match self.form {
            Form::Pipeline | Form::Blocking => each.collect(),
            Form::Gather => vec![command(["MGET"].into_iter().chain(self.keys()))],
            Form::Multi => each.chain([command(["EXEC"])]).collect(),
            Form::MultiWith(extra) => each.chain([self.extra(extra), command(["EXEC"])]).collect(),
            Form::Script => eval(DECLARED, self.steps.len(), 0),
            Form::Undeclared(declared) => eval(UNDECLARED, declared, self.steps.len()),
            Form::Watch => {
                let (mut words, watched) = (command(["MSET"]), self.watched());
                for step in &self.steps {
                    if let Step::Append(key, value, _) = step {
                        let old = watched(*key).and_then(Reply::text).unwrap_or_default();
                        words.extend([self.name(*key).to_owned(), old + &token(*value)]);
                    }
                }
                vec![words, command(["EXEC"])]
            }
        }
    }

    fn extra(&self, extra: Extra) -> Command {
        let [first, last] = [0, self.names.len() - 1].map(|at| self.names[at].1.as_str());
        match extra {
            Extra::AllKeys => command(["DBSIZE"]),
            Extra::Combination => command(["LCS", first, last, "LEN"]),
            Extra::Pattern => {
                let (missing, pattern) = (format!("{first}-none"), format!("{first}-none*"));
                command(["SORT", &missing, "BY", &pattern])
            }
        }
    }

    /// The reply to the read of a watched key. The reads are the first steps.
    fn watched<'r>(&'r self) -> impl Fn(KeyId) -> Option<&'r Reply> {
        let values = self.replies.get(usize::from(self.is_asking) + 1).and_then(Reply::array);
        move |key| values?.get(self.names.iter().position(|(own, _)| *own == key)?)
    }

    fn command_of(&self, step: &Step) -> Command {
        let blocks = self.form == Form::Blocking;
        match step {
            Step::Append(key, value, _) => command(["APPEND", self.name(*key), &token(*value)]),
            Step::Read(key, _) if *key < QUEUES => command(["LRANGE", self.name(*key), "0", "-1"]),
            Step::Read(key, _) => command(["GET", self.name(*key)]),
            Step::Push(key, value) => command(["RPUSH", self.name(*key), &value.to_string()]),
            Step::Take { from, to: Some(to), .. } => {
                let verb = if blocks { "BLMOVE" } else { "LMOVE" };
                let words = [verb, self.name(from[0]), self.name(*to), "LEFT", "RIGHT"];
                command(words.into_iter().chain(blocks.then_some(BLOCK)))
            }
            Step::Take { from, to: None, .. } => {
                let keys = from.iter().map(|key| self.name(*key));
                command(["BLPOP"].into_iter().chain(keys).chain([BLOCK]))
            }
        }
    }

    /// Its transactions, as far as their replies have come.
    pub(super) fn results(&self) -> Vec<(Outcome<()>, Vec<Step>)> {
        let opened = self.opening().len();
        let (opening, replies) = self.replies.split_at(opened.min(self.replies.len()));
        if opening.len() < opened || opening.iter().any(|it| matches!(it, Reply::Error(_))) {
            return vec![failed(Outcome::Refused("DISCARD"), &self.steps)];
        }
        if matches!(self.form, Form::Pipeline | Form::Blocking) {
            let one = |(at, step)| {
                let reply = replies.get(at);
                result(std::slice::from_ref(step), reply, || Some(vec![self.filled(step, reply?)?]))
            };
            return self.steps.iter().enumerate().map(one).collect();
        }
        let reply = replies.get(self.body().len() - 1);
        vec![match (self.form, reply) {
            (Form::Watch, Some(Reply::Null)) => failed(Outcome::Refused("WATCH"), &self.steps),
            (Form::Watch, _) => result(&self.steps, reply, || {
                (reply?.array()?.first()?.bytes()? == b"OK").then_some(())?;
                self.steps.iter().map(|step| self.filled_by_watch(step)).collect()
            }),
            _ => result(&self.steps, reply, || {
                let replies = reply?.array()?.get(..self.steps.len())?;
                self.steps.iter().zip(replies).map(|(step, it)| self.filled(step, it)).collect()
            }),
        }]
    }

    /// A step with its result. `None`: the reply has another form than the command's.
    fn filled(&self, step: &Step, reply: &Reply) -> Option<Step> {
        Some(match step.clone() {
            Step::Append(key, value, _) => {
                Step::Append(key, value, Some(usize::try_from(reply.integer()?).ok()? / WIDTH))
            }
            Step::Read(key, _) => Step::Read(key, values(reply)?),
            push @ Step::Push(..) => reply.integer().map(|_| push)?,
            take if *reply == Reply::Null => take,
            Step::Take { from, to, .. } => {
                let (key, element) = match reply.array() {
                    Some([name, element]) => {
                        let is_named =
                            |key: &&KeyId| name.bytes() == Some(self.name(**key).as_bytes());
                        (*from.iter().find(is_named)?, element)
                    }
                    _ => (from[0], reply),
                };
                Step::Take { from, to, taken: Some((key, *values(element)?.first()?)) }
            }
        })
    }

    fn filled_by_watch(&self, step: &Step) -> Option<Step> {
        let key = step.keys()[0];
        let old = values(self.watched()(key)?)?;
        Some(match step {
            Step::Append(_, value, _) => Step::Append(key, *value, Some(old.len() + 1)),
            _ => Step::Read(key, old),
        })
    }
}

/// The outcome of a transaction with this reply, and its steps. `fill` gives them their results.
fn result(
    steps: &[Step],
    reply: Option<&Reply>,
    fill: impl FnOnce() -> Option<Vec<Step>>,
) -> (Outcome<()>, Vec<Step>) {
    match reply {
        Some(Reply::Error(why)) => {
            failed(refusal(why).map_or(Outcome::Unknown, Outcome::Refused), steps)
        }
        _ => fill().map_or_else(|| failed(Outcome::Unknown, steps), |it| (Outcome::Done(()), it)),
    }
}

/// A transaction that was not acknowledged has read nothing.
fn failed(outcome: Outcome<()>, steps: &[Step]) -> (Outcome<()>, Vec<Step>) {
    (outcome, steps.iter().filter(|step| !matches!(step, Step::Read(..))).cloned().collect())
}

/// The values of a string or a queue. A word that is no number counts as 0, which nobody writes.
fn values(reply: &Reply) -> Option<Vec<Value>> {
    let value = |word: &str| word.parse().unwrap_or(0);
    match reply {
        Reply::Null => Some(Vec::new()),
        Reply::Array(items) => items.iter().map(|item| Some(value(&item.text()?))).collect(),
        _ => Some(reply.text()?.split_terminator(' ').map(value).collect()),
    }
}
