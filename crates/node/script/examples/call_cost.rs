//! Measures the overhead of calling a command from a script, through this crate's interface to Lua
//! and through the safe one of `mlua`.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Instant;
use tessera_resp::{Reply, Span};
use tessera_script::{Arguments, BadCommand, Caller, Control, Interpreter, Refusal};

const CALLS: u32 = 1_000_000;
const LOOP: &str = "for i = 1, 1000000 do redis.call('get', 'key:000000001') end";

/// Replies with 64 bytes.
struct Store;

impl Caller for Store {
    fn call(&mut self, _: &[u8], _: &[Span], reply: &mut Reply) -> Result<(), Refusal> {
        reply.bulk(&[b'v'; 64]);
        Ok(())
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

fn ours() -> f64 {
    let mut interpreter = Interpreter::new(1);
    let script = interpreter.compile(LOOP.as_bytes()).expect("it compiles");
    let none: &[&[u8]] = &[];
    let arguments = Arguments { keys: none.iter().copied(), others: none.iter().copied() };
    let started = Instant::now();
    let mut reply = Reply::default();
    let ran = interpreter.run(&script, b"cost", arguments, &mut Store, &mut reply);
    ran.expect("it runs");
    started.elapsed().as_nanos() as f64 / f64::from(CALLS)
}

fn safe() -> mlua::Result<f64> {
    let lua = mlua::Lua::new();
    let buffers = Rc::new(RefCell::new((Vec::<u8>::new(), Vec::<Span>::new(), Reply::default())));
    let call = lua.create_function(move |lua, args: mlua::Variadic<mlua::LuaString>| {
        let (bytes, spans, reply) = &mut *buffers.borrow_mut();
        bytes.clear();
        spans.clear();
        reply.buf.clear();
        for arg in args.iter() {
            let arg = arg.as_bytes();
            spans.push(Span { start: bytes.len() as u32, len: arg.len() as u32 });
            bytes.extend_from_slice(&arg);
        }
        Store.call(bytes, spans, reply).expect("it answers");
        lua.create_string(&reply.buf[5..69])
    })?;
    let redis = lua.create_table()?;
    redis.set("call", call)?;
    lua.globals().set("redis", redis)?;
    let script = lua.load(LOOP).into_function()?;
    let started = Instant::now();
    script.call::<()>(())?;
    Ok(started.elapsed().as_nanos() as f64 / f64::from(CALLS))
}

fn main() -> mlua::Result<()> {
    for _ in 0..3 {
        println!("nanoseconds a call: {:.0} here, {:.0} through mlua", ours(), safe()?);
    }
    Ok(())
}
