//! The last words of a server that meets a mistake of its own: a report in the log
//! (`crash-log-enabled`), and the end of the process.
//!
//! A thread that has panicked may have left anything half done, so no other thread goes on. What is
//! on disk by then is kept, and the node is replaced.
//!
//! A fatal signal such as SIGSEGV gets a report without a stack trace, since a signal handler must
//! not allocate. Then the signal ends the process, with a core file where that is configured.

use crate::system::logging;
use nix::libc::{self, c_int, c_void, siginfo_t};
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, raise, sigaction};
use std::backtrace::Backtrace;
use std::io::{Cursor, Write};
use std::panic::PanicHookInfo;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// `crash-log-enabled`.
static IS_LOGGED: AtomicBool = AtomicBool::new(true);

/// The signals that tell of a crash.
const FATAL: [Signal; 5] =
    [Signal::SIGSEGV, Signal::SIGBUS, Signal::SIGILL, Signal::SIGFPE, Signal::SIGABRT];

/// The former actions of these signals. The standard library's action tells of a stack overflow.
static FORMER: OnceLock<[Option<SigAction>; FATAL.len()]> = OnceLock::new();

const START: &str = "=== TESSERA BUG REPORT START: Cut & paste starting from here ===";
const END: &str = "=== TESSERA BUG REPORT END. Please report it (SECURITY.md says how, if a client can cause it) \
     ===";

/// Whether a crash is reported in the log.
pub(crate) fn set_logged(is_logged: bool) {
    IS_LOGGED.store(is_logged, Relaxed);
}

/// Has each panic and each fatal signal from now on reported, and end the process.
pub(crate) fn watch() {
    let flags = SaFlags::SA_ONSTACK | SaFlags::SA_RESETHAND;
    let action = SigAction::new(SigHandler::SigAction(on_signal), flags, SigSet::empty());
    // SAFETY: the handler takes no lock, allocates nothing, and makes async-signal-safe calls only.
    FORMER.get_or_init(|| FATAL.map(|signal| unsafe { sigaction(signal, &action) }.ok()));
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if IS_LOGGED.load(Relaxed) {
            logging::last_words(&report(info));
        } else {
            usual(info);
        }
        // The SIGABRT that follows is no second crash.
        set_logged(false);
        std::process::abort();
    }));
}

/// DEBUG SEGFAULT: ends the process as a bad memory access does.
pub(crate) fn segfault() {
    let _ = raise(Signal::SIGSEGV);
}

/// Reports a fatal signal, and lets it end the process. SA_RESETHAND has restored its default.
extern "C" fn on_signal(number: c_int, info: *mut siginfo_t, _: *mut c_void) {
    let Some(at) = FATAL.iter().position(|&signal| signal as c_int == number) else { return };
    // SAFETY: the kernel gives a handler with SA_SIGINFO a valid, fully initialized `siginfo_t`.
    let (code, address, sender) = unsafe { ((*info).si_code, (*info).si_addr(), (*info).si_pid()) };
    // Only the kernel uses positive codes.
    let cause = if code > 0 { Cause::Fault(address.addr()) } else { Cause::SentBy(sender) };
    if IS_LOGGED.swap(false, Relaxed) {
        let mut text = Cursor::new([0; 512]);
        let _ = write_signal_report(&mut text, FATAL[at], cause);
        let (bytes, len) = (text.get_ref().as_ptr(), text.position() as usize);
        // SAFETY: the cursor's position lies within its array.
        unsafe { libc::write(logging::descriptor(), bytes.cast(), len) };
    }
    match (cause, FORMER.get().and_then(|former| former[at])) {
        // The instruction runs again, and faults again.
        // SAFETY: this action was installed before, for the same signal.
        (Cause::Fault(_), Some(former)) => _ = unsafe { sigaction(FATAL[at], &former) },
        // The first process of a container is immune to signals that it sends itself.
        // SAFETY: `_exit` is async-signal-safe, and has no preconditions.
        _ if std::process::id() == 1 => unsafe { libc::_exit(128 + number) },
        _ => _ = raise(FATAL[at]),
    }
}

/// Where a fatal signal comes from.
#[derive(Clone, Copy)]
enum Cause {
    /// An instruction has failed, over this address.
    Fault(usize),
    /// The process with this id has sent it.
    SentBy(i32),
}

fn write_signal_report(text: &mut impl Write, signal: Signal, cause: Cause) -> std::io::Result<()> {
    let (version, number) = (crate::VERSION, signal as c_int);
    write!(text, "{START}\nTessera {version} crashed by signal: {number} ({signal}), ")?;
    match cause {
        Cause::Fault(address) => writeln!(text, "at address {address:#x}")?,
        Cause::SentBy(process) => writeln!(text, "sent by process {process}")?,
    }
    writeln!(text, "A core file has the stack trace.\n{END}")
}

fn report(info: &PanicHookInfo<'_>) -> String {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("without a name");
    let message = info.payload_as_str().unwrap_or("no message");
    let place = info.location().map_or_else(String::new, |place| format!(" at {place}"));
    format!(
        "{START}\n\
         Tessera {} has met a mistake of its own in thread '{name}'{place}: {message}\n\
         ------ STACK TRACE ------\n{}\n{END}",
        crate::VERSION,
        Backtrace::force_capture()
    )
}
