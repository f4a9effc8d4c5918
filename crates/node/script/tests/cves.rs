//! A test for each hole that was found in Lua as Redis carries it, and for its kin. What counts is
//! that the process survives, and that the next script finds everything as it was.

mod support;

use support::{Nobody, eval};
use tessera_script::Interpreter;

/// Runs a script, and then one that must not be any different for it.
fn survive(interpreter: &mut Interpreter, script: &str) -> String {
    let reply = eval(interpreter, &mut Nobody, script, &[]);
    let check =
        "return {#('x'):rep(3), type(redis.call), tostring(1), select('#', unpack({1, 2}))}";
    let expected = "*4\r\n:3\r\n$8\r\nfunction\r\n$1\r\n1\r\n:2\r\n";
    assert_eq!(eval(interpreter, &mut Nobody, check, &[]), expected, "after {script}");
    reply
}

/// CVE-2024-46981: garbage collection when the interpreter is closed ran code of the script. There
/// are no finalizers here: scripts cannot make userdata.
#[test]
fn scripts_have_no_finalizers() {
    let mut interpreter = Interpreter::new(1);
    let error = survive(&mut interpreter, "return newproxy(true)");
    assert!(error.contains("nonexistent global variable 'newproxy'"), "{error}");
    let script = "local t = setmetatable({}, {__gc = function() error('ran') end}) t = nil \
                  collectgarbage() collectgarbage() return 'fine'";
    assert_eq!(survive(&mut interpreter, script), "$4\r\nfine\r\n");
}

/// CVE-2025-46817: the count of `unpack` overflowed.
#[test]
fn unpack_counts_right() {
    let mut interpreter = Interpreter::new(1);
    for range in ["0, 2147483647", "-2147483648, 2147483647", "1, 1e9", "-2^53, 2^53", "1, 9000"] {
        let error = survive(&mut interpreter, &format!("return {{unpack({{1}}, {range})}}"));
        assert!(error.contains("too many results to unpack"), "{range}: {error}");
    }
    for (range, count) in [("2147483647, 0", 0), ("1, -2147483648", 0), ("0/0, 1", 0), ("1, 3", 3)]
    {
        let script = format!("return select('#', unpack({{1}}, {range}))");
        assert_eq!(survive(&mut interpreter, &script), format!(":{count}\r\n"), "{range}");
    }
}

/// CVE-2025-46818: scripts changed the metatables that all values of a type share.
#[test]
fn metatables_of_types_cannot_be_changed() {
    let mut interpreter = Interpreter::new(1);
    for script in [
        "getmetatable('').__index = function() return 1 end",
        "getmetatable('').__add = function() return 1 end",
        "rawset(getmetatable(''), '__index', {})",
        "setmetatable('', {})",
        "setmetatable(1, {__index = {}})",
        "getmetatable(_G).__index.tostring = 1",
        "getmetatable(redis).__index.call = 1",
        "debug.setmetatable('', {})",
    ] {
        let error = survive(&mut interpreter, script);
        assert!(error.starts_with('-'), "{script}: {error}");
    }
}

/// The other half of CVE-2025-46818. The environment of a function leads to the real globals.
#[test]
fn environments_cannot_be_reached() {
    let mut interpreter = Interpreter::new(1);
    for script in [
        "return type(getfenv(string.gmatch).os.execute)",
        "getfenv(('x'):gmatch('x')).string.rep = nil",
        "setfenv(string.gmatch, {})",
        "return loadstring('return dofile')()",
    ] {
        let error = survive(&mut interpreter, script);
        assert!(error.contains("nonexistent global variable"), "{script}: {error}");
    }
}

/// A script's own table is an ordinary one, whatever its metatable says.
#[test]
fn read_only_tables_cannot_be_forged() {
    let mut interpreter = Interpreter::new(1);
    for mark in
        ["true", "cjson.null", "coroutine.create(function() end)", "getmetatable(redis).frozen"]
    {
        let script = format!(
            "local t = setmetatable({{}}, {{frozen = {mark}}}) pairs(t) table.insert(t, 5) return t[1]"
        );
        assert_eq!(survive(&mut interpreter, &script), ":5\r\n", "{mark}");
    }
}

/// CVE-2025-46819: the lexer counted the signs of a long bracket in 32 bits. Longer text is
/// refused; here what is around such brackets.
#[test]
fn long_brackets() {
    let mut interpreter = Interpreter::new(1);
    let script = "local level = ('='):rep(1000000) \
                  return #loadstring('return [' .. level .. '[text]' .. level .. ']')()";
    assert_eq!(survive(&mut interpreter, script), ":4\r\n");
    let refusal = interpreter.compile(&vec![0; (512 << 20) + 1]).expect_err("it is refused");
    assert!(refusal.to_string().contains("chunk is too long"), "{refusal}");
    for open in ["[=", "[==x", "[[", "--[=====["] {
        let script = format!("local f, why = loadstring('return ' .. '{open}') return why");
        survive(&mut interpreter, &script);
    }
}

/// CVE-2025-49844: the name of a chunk was collected while the chunk was parsed.
#[test]
fn names_of_chunks_outlive_the_parser() {
    let mut interpreter = Interpreter::new(1);
    let script = "for i = 1, 300 do \
                    local name = ('n'):rep(1000) .. i .. '\\0hidden' \
                    local source = 'local a = {} ' .. ('a[#a + 1] = \"' .. i .. '\" '):rep(100) .. 'error(1)' \
                    local f = loadstring(source, name) name = nil collectgarbage('step') \
                    local ok, why = pcall(f) \
                    if ok then return 'ran' end \
                  end return 'fine'";
    assert_eq!(survive(&mut interpreter, script), "$4\r\nfine\r\n");
}

/// Compiled code is not checked by Lua, so none is taken.
#[test]
fn no_compiled_code() {
    let mut interpreter = Interpreter::new(1);
    for load in ["loadstring(code)", "load(function() local c = code code = nil return c end)"] {
        let script = format!(
            "local code = string.dump(function() end) local f, why = {load} return {{f == nil, why}}"
        );
        let reply = survive(&mut interpreter, &script);
        assert!(reply.contains("attempt to load chunk with wrong mode"), "{reply}");
    }
}

/// Endless recursion is refused before it overflows the thread's stack.
#[test]
fn deep_recursion_is_refused() {
    let mut interpreter = Interpreter::new(1);
    for script in [
        "local function f() return 1 + f() end return f()",
        "local function f() return assert(pcall(f)) end return f()",
        "local function f(s) return (s:gsub('.', f)) end return f('x')",
        "local t = {} for i = 1, 100000 do t = {t} end return cjson.encode(t)",
        "return cjson.decode(('['):rep(100000))",
        "return cmsgpack.unpack(('\\145'):rep(100000))",
        "return loadstring('return ' .. ('('):rep(100000))()",
        "return ('a'):rep(300000):find(('a?'):rep(300000))",
        "local f f = function() return coroutine.wrap(f)() end return f()",
        "local t = setmetatable({}, {}) getmetatable(t).__index = t return t.x",
        "local t = {} for i = 1, 3000 do t = {t} end return t",
        "return ('x'):rep(1e10)",
        "return ('%99999d'):format(1)",
        "return struct.pack('c2147483647', 'x')",
        "return struct.unpack('i9999999999', 'x')",
    ] {
        let reply = survive(&mut interpreter, script);
        assert!(reply.trim_start_matches("*1\r\n").starts_with('-'), "{script}: {reply}");
    }
}
