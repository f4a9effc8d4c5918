//! The commands that a script may call, wherever it runs.

use crate::client::acl::{Context, DeniedCall, access};
use crate::context::PROPAGATED;
use crate::{Engine, Mode, Session, ThreadStats};
use std::borrow::Cow;
use std::sync::atomic::Ordering::Relaxed;
use tessera_script::{BadCommand, Refusal};
use tessera_slot::Millis;
use tessera_table::{Args, Command, Flags};

type Entry = (&'static Command, u32);

/// A running script and its client.
pub(super) struct Permit<'p> {
    pub(super) engine: &'p Engine,
    pub(super) session: &'p Session,
    pub(super) stats: &'p ThreadStats,
    pub(super) now: Millis,
    /// The command that has called the script, as CLIENT LIST shows it.
    pub(super) own_name: usize,
    pub(super) read_only: bool,
}

impl Permit<'_> {
    /// The table's entry for a command, if the script may call it.
    #[inline]
    pub(super) fn check(&self, args: Args<'_>) -> Result<Entry, Refusal> {
        let Some(entry @ (command, index)) = self.engine.find(args) else {
            return Err(self.refuse(None, "Unknown command called from script".into()));
        };
        let refuse = |text: &'static str| Err(self.refuse(Some(index), text.into()));
        if !command.takes(args.len()) {
            return refuse("Wrong number of args calling command from script");
        }
        if command.flags.contains(Flags::NOSCRIPT) && !self.engine.scripting.scripts.allows_all() {
            return refuse("This Redis command is not allowed from script");
        }
        if self.engine.mode().intersects(Mode::RESTRICTED) {
            self.check_access(entry, args)?;
        }
        if self.read_only && command.flags.intersects(PROPAGATED) {
            return refuse("Write commands are not allowed from read-only scripts.");
        }
        Ok(entry)
    }

    fn check_access(&self, entry @ (command, index): Entry, args: Args<'_>) -> Result<(), Refusal> {
        let Permit { engine, session, stats, now, .. } = *self;
        let Err(denied) = access::check_access(engine, session, entry, args) else { return Ok(()) };
        session.info.activity.last_command.store(self.own_name, Relaxed);
        let call = DeniedCall { command, args, context: Context::Lua, now };
        access::note_denied(engine, session, stats, denied, call);
        let user = &engine.acl.of(session).name;
        let text = format!("ACL failure in script: {}", denied.in_words(user, command));
        Err(self.refuse(Some(index), text.into()))
    }

    /// Counts a refusal of the command with this index.
    #[cold]
    pub(super) fn refuse(&self, index: Option<u32>, text: Cow<'static, str>) -> Refusal {
        if let Some(index) = index {
            crate::stats::bump(&self.stats.by_command[index as usize].rejected, 1);
        }
        let counted = text.strip_prefix('-').unwrap_or("ERR");
        self.engine.stats.note_error(self.stats, counted.as_bytes());
        Refusal::Error(text)
    }
}

/// `redis.acl_check_cmd`.
pub(super) fn may_run(
    engine: &Engine,
    session: &Session,
    args: Args<'_>,
) -> Result<bool, BadCommand> {
    let entry @ (command, _) = engine.find(args).ok_or(BadCommand::Unknown)?;
    if !command.takes(args.len()) {
        return Err(BadCommand::WrongArity);
    }
    Ok(access::check_access(engine, session, entry, args).is_ok())
}
