//! Scripts that try to take all memory or all time, or to harm the next script.

use super::*;
use crate::FunctionInterpreter;

/// Makes a table that has one string of 1 MiB many times.
const MANY: &str = "local s, t = ('x'):rep(2^20), {} for i = 1, 99 do t[i] = s end";

/// Takes memory until even the smallest string is refused.
const FILL: &str = "local kept, n = {}, 0 for i = 1, 9999 do kept[i] = 0 end \
    local function add(size) while 1 do n = n + 1 kept[n] = ('x'):rep(size) .. n end end \
    local function fill() for i = 22, 0, -1 do pcall(add, 2^i) end end";

#[test]
fn natives_keep_to_the_memory_limit_and_the_next_script_runs() {
    let mut interpreter = Interpreter { state: sandbox::new_state(6 << 20, 1) };
    let mut caller = Mock::default();
    for source in [
        "local t = {s} t[2] = t t[3] = t return t",
        "cjson.encode(t)",
        "cjson.encode(('\\0'):rep(2^20))",
        "cmsgpack.pack(t)",
        "redis.call(unpack(t))",
        "redis.log(0, unpack(t))",
        "s:gsub('.+', ('%0'):rep(1e5))",
        "local function f() local n = 0 \
         assert(load(function() n = n + 1 return n == 1 and s or f() end)) end f()",
        "local function f() string.gsub('ab', '.', function(c) return c == 'a' and s or f() end) \
         end f()",
        "for i = 1, 99 do t[i] = ('x'):rep(2^20 + i) end",
        "for i = 1, 99 do t[i] = struct.pack('ic0', i, s) end",
        "cmsgpack.unpack('\\221\\255\\255\\255\\255' .. ('\\144'):rep(2e5))",
        "cjson.decode('[' .. ('[],'):rep(2e5))",
        "for i = 1, 99 do ARGV[i] = s .. i end",
    ] {
        let error = eval_with(&mut interpreter, &mut caller, &format!("{MANY} {source}"));
        assert!(error.contains("not enough memory"), "{source}: {error}");
        assert!(interpreter.memory() < 2 << 20, "{source}");
    }
}

#[test]
fn a_script_without_room_ends_whatever_takes_the_memory() {
    let mut interpreter = Interpreter::new(1);
    for source in [
        "do return t end",
        "cjson.encode(t)",
        "cmsgpack.pack(t)",
        "struct.pack(('c0'):rep(20), unpack(t))",
        "table.concat(t, '', 1, 20)",
        "redis.call('null', unpack(t, 1, 20))",
        "redis.call('echo', s:rep(3))",
        "pcall(s.rep, s, 20)",
        "pcall(function() for i = 1, 20 do t[i] = s .. i end end)",
        "coroutine.resume(coroutine.create(function() for i = 1, 1e6 do t[i] = {} end end))",
    ] {
        let mut caller = Mock { budget: Some(10 << 20), ..Mock::default() };
        let source = format!("{MANY} {source} redis.call('null')");
        let error = eval_with(&mut interpreter, &mut caller, &source);
        assert!(error.contains("no room") || error.contains("not enough memory"), "{source}");
        assert!(caller.called.iter().all(|call| call[0] != b"null"), "{source}");
        assert!(interpreter.memory() < 1 << 20, "{source}");
        assert_eq!(eval_with(&mut interpreter, &mut caller, "return 1"), ":1\r\n");
    }
}

#[test]
fn garbage_is_collected_before_a_script_is_refused() {
    for garbage in ["s .. i", "s:rep(1)..i", "cmsgpack.pack(i, s)"] {
        let mut caller = Mock { budget: Some(12 << 20), ..Mock::default() };
        let source = format!(
            "local s = ('x'):rep(2^19) for i = 1, 99 do collectgarbage('stop') \
             local _ = {garbage} end return 1"
        );
        assert_eq!(eval_with(&mut Interpreter::new(1), &mut caller, &source), ":1\r\n");
    }
}

#[test]
fn a_large_overdraft_needs_free_memory() {
    let source = "local s = ('x'):rep(6 * 2^20) for i = 1, 9 do collectgarbage('stop') \
                  local _ = s .. i end return 1";
    for (is_machine_full, reply) in [(false, ":1\r\n"), (true, "not enough memory")] {
        let mut caller = Mock { budget: Some(40 << 20), is_machine_full, ..Mock::default() };
        let actual = eval_with(&mut Interpreter::new(1), &mut caller, source);
        assert!(actual.contains(reply), "{actual}");
    }
}

#[test]
fn only_a_large_script_asks_for_memory_and_it_leaves_no_garbage() {
    let (mut interpreter, mut caller) = (Interpreter::new(1), Mock::default());
    for _ in 0..500 {
        eval_with(&mut interpreter, &mut caller, "return redis.call('echo', ('x'):rep(9000))");
    }
    assert!(caller.asked.is_empty());
    let large = format!("{MANY} for i = 1, 20 do t[i] = s .. i end return #(s:rep(4) .. s)");
    assert_eq!(eval_with(&mut interpreter, &mut caller, &large), ":5242880\r\n");
    assert!(caller.asked.len() < 40 && caller.asked.last() > Some(&(20 << 20)));
    assert!(interpreter.memory() < 300 << 10, "{}", interpreter.memory());
}

#[test]
fn a_function_that_ran_out_of_memory_leaves_no_garbage() {
    let (mut interpreter, mut caller) = (FunctionInterpreter::new(1), Mock::default());
    let code = format!("redis.register_function('f', function() {MANY} s:rep(99) end)");
    let loaded = interpreter.load(code.as_bytes(), &mut caller).unwrap();
    let arguments = Arguments { keys: std::iter::empty(), others: std::iter::empty() };
    let mut reply = Reply::default();
    interpreter.call(&loaded[0].function, b"f", arguments, &mut caller, &mut reply).unwrap_err();
    assert!(interpreter.memory() < 1 << 20);
}

#[test]
fn the_deepest_resume_needs_no_memory() {
    let source = format!(
        "{FILL} local all, why = {{}} \
         for i = 1, 250 do \
           all[i] = coroutine.create(function() \
             coroutine.yield() local _, error = coroutine.resume(all[i + 1]) why = why or error \
           end) \
           coroutine.resume(all[i]) \
         end \
         local function pad() while 1 do n = n + 1 kept[n] = n .. '' end end \
         collectgarbage('stop') fill() pcall(pad) coroutine.resume(all[1]) return why"
    );
    assert_eq!(eval(&source), "$16\r\nC stack overflow\r\n");
}

#[test]
fn long_work_can_be_killed_and_no_command_follows() {
    for source in [
        "xpcall(spin, spin)",
        "xpcall(error, spin)",
        "pcall(spin)",
        "coroutine.resume(coroutine.create(spin)) do return 1 end",
        "coroutine.wrap(function() coroutine.resume(coroutine.create(spin)) redis.call('null') \
         end)()",
        "local function f(n) for i = 1, n do coroutine.wrap(f)(n - 1) end end f(7)",
        "local function f(n) for i = 1, n do coroutine.resume(coroutine.create(f), n - 1) end \
         end f(7)",
        "string.find(('('):rep(1e4), '%b()')",
        "string.find(('a'):rep(1e4), '[' .. ('b'):rep(1e4) .. 'a]*')",
        "string.find(('a'):rep(1e4), '[' .. ('b'):rep(1e4) .. 'a]-$')",
        "string.gsub(('a'):rep(1e4), '', ('%0'):rep(1e3))",
        "for i = 1, 99 do table.insert({}, -1e4, 1) end",
        "local t = {} t[1] = t t[2] = t cmsgpack.pack(t)",
    ] {
        let mut caller = Mock { kill_after: Some(3), ..Mock::default() };
        let source =
            format!("local function spin() while 1 do end end {source} redis.call('null')");
        let error = eval_with(&mut Interpreter::new(1), &mut caller, &source);
        assert!(error.starts_with("-ERR Script killed by user"), "{source}: {error}");
        assert!(caller.called.is_empty(), "{source}");
    }
}

#[test]
fn billions_of_missing_elements_are_not_moved() {
    for position in ["-2^31 + 1", "2^31 + 1"] {
        let error = eval(&format!("table.insert({{}}, {position}, 1)"));
        assert!(error.contains("position out of bounds"), "{error}");
    }
}

#[test]
fn billions_of_missing_elements_are_not_visited() {
    let fields: String = (0..30).map(|power| format!("[{}] = 1, ", 1 << power)).collect();
    for (function, callback) in [("foreachi", "math.randomseed"), ("sort", "rawequal")] {
        let error = eval(&format!("table.{function}({{{fields}}}, {callback})"));
        assert!(error.contains("too many missing elements"), "{error}");
    }
}

#[test]
fn guarded_functions_work_as_in_lua() {
    for source in [
        "return select(2, xpcall(function() error({6}) end, function(e) return e[1] + 1 end))",
        "local f = coroutine.wrap(function(a) return a + coroutine.yield() end) f(3) return f(4)",
        "local t = {1} table.insert(t, 1, 7) table.remove(t, -2^30) return table.remove(t, 1)",
        "local t = {} table.insert(t, -1, 7) return t[-1]",
        "return #cjson.encode(('/'):rep(8192)) - 2 * 8192 + 5",
        "local t = {} for i = 1, 7999 do t[i] = 7 end return redis.call('echo', unpack(t)) + 0",
    ] {
        assert_eq!(eval(source), ":7\r\n", "{source}");
    }
    let reply = eval("local a = {} a[1] = {a} return a");
    assert_eq!(reply.trim_start_matches("*1\r\n"), "-ERR reached lua stack limit\r\n");
}

#[test]
fn settings_of_the_collector_end_with_the_script() {
    let (mut interpreter, mut caller) = (Interpreter::new(1), Mock::default());
    let source = "for i = 1, 99 do local s = ('x'):rep(1e4 + i) end local gc = collectgarbage \
                  return {gcinfo() < 900, gc('setpause', 1e4), gc('setstepmul', 1), gc('stop')}";
    // Compiling would restart the collector.
    let script = interpreter.compile(source.as_bytes()).unwrap();
    for _ in 0..2 {
        let arguments = Arguments { keys: std::iter::empty(), others: std::iter::empty() };
        let mut reply = Reply::default();
        interpreter.run(&script, b"sha", arguments, &mut caller, &mut reply).unwrap();
        assert_eq!(reply.buf, b"*4\r\n:1\r\n:200\r\n:200\r\n:0\r\n");
    }
}

#[test]
fn a_weak_table_is_announced_with_the_pairs_that_are_written() {
    let mut was_collected = false;
    for (name, count) in ["map", "set"].into_iter().cycle().zip((50..600).step_by(25)) {
        // The long string puts the collector in debt, so it works while the reply is written.
        let source = format!(
            "local t, kept = setmetatable({{}}, {{__mode = 'k'}}), {{}} \
             for i = 1, {count} do kept[i] = {{}} t[kept[i]] = 1 end \
             local reply = {{{name} = t}} kept = nil string.rep('x', 2^18) return reply"
        );
        let reply = eval(&source);
        let (header, values) = reply.split_once("\r\n").unwrap();
        assert_eq!(header, format!("*{}", values.lines().count()), "{source}");
        was_collected |= (1..count).contains(&values.lines().count());
    }
    assert!(was_collected, "no table lost pairs while it was written");
}
