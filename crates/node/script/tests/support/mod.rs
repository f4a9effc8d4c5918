//! A server that has no commands.

#![allow(dead_code, unreachable_pub)] // each test file uses its part of what is here

use tessera_resp::{Reply, Span};
use tessera_script::{Arguments, BadCommand, Caller, Control, Interpreter, Refusal};

pub struct Nobody;

impl Caller for Nobody {
    fn call(&mut self, _: &[u8], _: &[Span], _: &mut Reply) -> Result<(), Refusal> {
        Err(Refusal::Error("Unknown command called from script".into()))
    }

    fn interrupt(&mut self) -> Control {
        Control::Continue
    }

    fn log(&mut self, _: u8, _: &str) {}

    fn set_replicated(&mut self, _: bool) {}

    fn may_run(&mut self, _: &[u8], _: &[Span]) -> Result<bool, BadCommand> {
        Err(BadCommand::Unknown)
    }
}

/// Runs a script, and gives its reply, or its error.
pub fn eval(
    interpreter: &mut Interpreter,
    caller: &mut dyn Caller,
    source: &str,
    args: &[&[u8]],
) -> String {
    let script = match interpreter.compile(source.as_bytes()) {
        Ok(script) => script,
        Err(error) => return format!("-compile: {error}"),
    };
    let none: &[&[u8]] = &[];
    let arguments = Arguments { keys: none.iter().copied(), others: args.iter().copied() };
    let mut reply = Reply::default();
    let result = interpreter.run(&script, b"sha", arguments, caller, &mut reply);
    interpreter.forget(script);
    match result {
        Ok(_) => String::from_utf8_lossy(&reply.buf).into_owned(),
        Err(error) => format!("-{}", String::from_utf8_lossy(&error.text)),
    }
}
