//! Scripts: any source text is refused or runs to its end; what scripts read by the libraries comes
//! back the same; payloads of functions are refused or give source texts.

use crate::Vary;
use std::cell::RefCell;
use std::sync::LazyLock;
use tessera_rdb::{Checksum, DumpBody, Limits, dump_functions};
use tessera_resp::{Reply, Span};
use tessera_script::{Arguments, BadCommand, Caller, Control, Interpreter, Refusal};

/// Looks at a script before it is ended: what a target may take.
const LOOKS: u32 = 20;

/// Answers every command with its first argument, and ends scripts that take long.
struct Echo(u32);

impl Caller for Echo {
    fn call(&mut self, bytes: &[u8], spans: &[Span], reply: &mut Reply) -> Result<(), Refusal> {
        reply.bulk(spans[0].of(bytes));
        Ok(())
    }

    fn interrupt(&mut self) -> Control {
        self.0 += 1;
        if self.0 > LOOKS { Control::Kill("too long") } else { Control::Continue }
    }

    fn log(&mut self, _: u8, _: &str) {}

    fn set_replicated(&mut self, _: bool) {}

    fn may_run(&mut self, _: &[u8], _: &[Span]) -> Result<bool, BadCommand> {
        Ok(true)
    }
}

thread_local! {
    static INTERPRETER: RefCell<Interpreter> = RefCell::new(Interpreter::new(1));
}

/// Runs a script; `None`: it does not compile.
fn run(source: &[u8], argument: &[u8]) -> Option<Vec<u8>> {
    INTERPRETER.with_borrow_mut(|interpreter| {
        let script = interpreter.compile(source).ok()?;
        let none: &[&[u8]] = &[];
        let arguments = Arguments { keys: none.iter().copied(), others: [argument].into_iter() };
        let mut reply = Reply::default();
        let result = interpreter.run(&script, b"fuzz", arguments, &mut Echo(0), &mut reply);
        interpreter.forget(script);
        Some(match result {
            Ok(_) => reply.buf,
            Err(error) => error.text,
        })
    })
}

static SOURCES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    [
        "local a = {} for i = 1, 10 do a[#a + 1] = redis.call('get', i) end return a",
        "return {pcall(function() error({err = 'x'}) end), tostring(nil), #KEYS, ARGV[1]}",
        "local f = loadstring('return ' .. ARGV[1]) return f and f()",
        "return ('a=1, b=2'):gsub('(%w+)=(%w+)', '%2=%1'), string.format('%5.2f %q', 1, 'x')",
        "local c = coroutine.wrap(function(a) coroutine.yield(a) end) return c(1)",
        "return setmetatable({}, {__index = function(t, k) return k end})[unpack({1, 2}, 1, 2)]",
        "return cjson.encode({1, {a = 'b'}}), bit.band(1, 3), struct.pack('>i4', 1), cmsgpack.pack({})",
        "\x1bLuaQ\0\x01\x04\x08\x04\x08\0\0\0\0\0\0\0\0\0",
        "return loadstring(string.dump(function() return 1 end))()",
        "while true do pcall(function() while true do end end) end",
    ]
    .map(|source| source.as_bytes().to_vec())
    .to_vec()
});

/// Source texts, nearly right. The next script finds everything as it was.
pub fn lua_sources(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let source = vary.input(&SOURCES);
    let reply = run(&source, b"1");
    assert!(reply.is_none() || !source.starts_with(b"\x1b"), "bytecode has run");
    let check = b"return type(redis.call) .. tostring(('x'):rep(2)) .. #ARGV";
    assert_eq!(run(check, b"").as_deref(), Some(&b"$11\r\nfunctionxx1\r\n"[..]));
}

static TEXTS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    [
        &br#"{"a": [1, 2.5e3, -0, true, null, "\u00e9\n"], "b": {"c": {}}}"#[..],
        b"[[[[\"x\"]]], \"\\ud83d\\ude00\", 0x1F, nan]",
        b"\x93\x01\xa3abc\x82\xa1a\xcb\x3f\xb9\x99\x99\x99\x99\x99\x9a\xa1b\xc0",
        b"\xdd\x00\x00\x00\x02\xd9\x01x\xcf\x00\x00\x00\x01\x00\x00\x00\x00",
        b">I2hi4dfs!8 c3",
    ]
    .map(<[u8]>::to_vec)
    .to_vec()
});

/// Replies with 1 unless a value changes when it is written and read again. JSON keeps 14 digits,
/// MessagePack 16 levels. A table that is a key cannot be looked up in the copy.
const ROUND_TRIP: &str = "
    local function same(a, b, depth)
        if depth > 12 then return true end
        if type(a) ~= type(b) then return false end
        if type(a) == 'number' then
            return a == b or a ~= a and b ~= b or math.abs(a - b) <= math.abs(a) * 1e-13
        end
        if type(a) ~= 'table' then return a == b end
        for key, value in pairs(a) do
            if type(key) ~= 'table' and not same(value, b[key], depth + 1) then return false end
        end
        return true
    end
    local is_read, value = pcall(decode, ARGV[1])
    if not is_read then return 1 end
    local is_written, text = pcall(encode, value)
    if not is_written then return 1 end
    local is_read_again, copy = pcall(decode, text)
    -- A key below the last level was written as nil.
    if not is_read_again then return tostring(copy):find('nil') and 1 or copy end
    return same(value, copy, 0) and 1 or text";

/// Input of the libraries for scripts. A value that they have read survives a round trip.
pub fn script_inputs(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let input = vary.input(&TEXTS);
    for codec in ["cjson.decode, cjson.encode", "cmsgpack.unpack, cmsgpack.pack"] {
        let reply = run(format!("local decode, encode = {codec} {ROUND_TRIP}").as_bytes(), &input);
        let reply = String::from_utf8_lossy(&reply.expect("it compiles")).into_owned();
        assert!(reply == ":1\r\n" || reply.contains("too long"), "{codec}: {reply}");
    }
    run(b"return struct.unpack(ARGV[1], ARGV[1])", &input);
    run(b"return struct.pack(ARGV[1], 1, 2, 3, 'x', 5, 6)", &input);
    run(b"return struct.size(ARGV[1])", &input);
    run(b"return ARGV[1]:gsub(ARGV[1], ARGV[1])", &input);
}

static PAYLOADS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let code = b"#!lua name=lib\nredis.register_function('f', function() end)".to_vec();
    vec![
        dump_functions(&[]),
        dump_functions(std::slice::from_ref(&code)),
        dump_functions(&[code.clone(), code]),
    ]
});

/// Payloads of FUNCTION DUMP. What is read is written the same.
pub fn function_payloads(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let input = vary.input(&PAYLOADS);
    let Ok(body) = DumpBody::verify(&input, Checksum::Off) else { return };
    let Ok(codes) = body.parse_functions(Limits::default()) else { return };
    let again = dump_functions(&codes);
    let body = DumpBody::verify(&again, Checksum::On).expect("it was just written");
    assert_eq!(body.parse_functions(Limits::default()).expect("it was just written"), codes);
}
