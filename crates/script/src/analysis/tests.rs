use super::*;
use proptest::prelude::*;

/// The second operand of a source's only call.
fn key_of(source: &str) -> Option<Operand<'_>> {
    let calls = calls_of(source.as_bytes())?;
    assert_eq!(calls.len(), 1, "{source}");
    Some(calls[0][1])
}

#[test]
fn a_declared_key_is_followed() {
    for source in [
        "return redis.call('get', KEYS[1])",
        "for i = 1, #KEYS do server.pcall('get', KEYS[i + 1e-0], .5) end",
        "local run, key = redis.call, KEYS[1] run('get', key)",
        "local unpack = unpack local a, b = unpack(KEYS) redis.call('get', b)",
        "local all = KEYS for _, key in pairs(all) do redis.call('get', key) end",
        "local key if x then key = KEYS[1] else key = KEYS[2] end redis.call('get', key)",
        "local function f(n, k) redis.call('get', k) end local g = function(l) f(1, l[1]) end g(KEYS)",
        "local key = KEYS[1] local t = {key = 1} t.key = 2 redis.call('get', key)",
        "redis.register_function('f', function(keys, args) redis.call('get', keys[1]) end)",
        "local function f(k) redis.call('get', k[1]) end redis.register_function{callback = f}",
        "-- redis.call('a')\n--[=[ ]] redis ]=] x = 'end\\'' .. [[(]] redis.call('get', KEYS[1])",
    ] {
        assert_eq!(key_of(source), Some(Operand::Key), "{source}");
    }
    assert_eq!(key_of("redis.call('del', unpack(KEYS, 2))"), Some(Operand::Keys));
}

#[test]
fn other_values_are_not_taken_for_declared_keys() {
    for source in [
        "redis.call('get', ARGV[1])",
        "redis.call('get', KEYS[1] .. KEYS[2])",
        "local k = KEYS[1] repeat redis.call('get', k) x, k = 1, ARGV[1] until x",
        "local k = KEYS[1] pcall(function() k = _VERSION end) redis.call('get', k)",
        "for i in ipairs(KEYS) do redis.call('get', i) end",
        "local function f(k) redis.call('get', k) end f(KEYS[1]) f('other')",
        "local function f(k) redis.call('get', k) end f(KEYS[1]) f 'other'",
        "local function f(k) redis.call('get', k) end f(KEYS[1]) pcall(f, 'other')",
        "local function f(a, k) redis.call('get', k) end f(1, KEYS[1]) f(unpack(ARGV))",
        "local k = KEYS[1] function t.f(k) redis.call('get', k) end",
        "redis.register_function('f', function(keys, args) redis.call('get', args[1]) end)",
    ] {
        assert_eq!(key_of(source), Some(Operand::Value), "{source}");
    }
    assert_eq!(key_of("redis.call('del', unpack(ARGV))"), Some(Operand::Values));
}

#[test]
fn hidden_calls_and_changed_keys_are_noticed() {
    for source in [
        "KEYS[1] = 'other'",
        "local all = KEYS x, all[1] = 1, 2",
        "table.insert(KEYS, 'other')",
        "local KEYS = {'other'}",
        "local function unpack() return 'other' end",
        "pcall(redis.call, 'get', 'other')",
        "local t = {redis.call}",
        "local run = redis.call or 1",
        "local r = redis",
        "redis['call']('get', 'other')",
        "redis.call 'flushall'",
        "_G.redis.call('get', 'other')",
        "loadstring(ARGV[1])()",
        "if (",
        &"long".repeat(100),
    ] {
        assert_eq!(calls_of(source.as_bytes()), None, "{source}");
    }
}

#[test]
fn each_function_of_a_library_is_judged_by_itself() {
    let common = "local function other() return redis.call('get', 'other') end
        redis.register_function('own', function(keys) return redis.call('get', keys[1]) end)";
    for (more, expected) in [
        ("", Some("")),
        ("redis.register_function('f', other)", Some("f")),
        ("redis.register_function('f', function() if x then other() end end)", Some("f")),
        ("local function g() g() other() end redis.register_function('f', g)", Some("f")),
        ("redis.register_function{callback = other, function_name = 'f'}", Some("f")),
        ("redis.register_function{function_name = 'f', [x] = 'g', callback = other}", None),
        ("redis.register_function('f' .. x, other)", None),
        ("redis.register_function('f', function() x = function() other() end end)", None),
        ("local t = {other}", None),
    ] {
        let source = format!("{common} {more}");
        let names = functions_calling(source.as_bytes(), |call| call[1] != Operand::Key);
        let names = names.map(|names| Vec::from_iter(names).concat());
        assert_eq!(names.as_deref(), expected.map(str::as_bytes), "{more}");
    }
}

#[test]
fn malformed_sources_are_not_read_again_and_again() {
    for (open, close, count) in
        [("function.", " end", 20_000), ("do a.", "end.", 9), ("(", ")", 999)]
    {
        let source = open.repeat(count) + &close.repeat(count);
        assert_eq!(calls_of(source.as_bytes()), None, "{open}");
    }
    let tokens = Tokens::of(b"function end a, b").unwrap();
    assert!(Bindings::of(&tokens).list.is_empty(), "no parameters are found behind the end");
}

proptest! {
    #[test]
    fn no_sequence_of_tokens_panics(
        source in "((function|do|end|local|in|KEYS|f|unpack|redis.call|register_function|'a') \
                   |[-=,.:#]|\\(\\)|\\(f\\)|\\{f\\}|\\[1\\]|function\\(f\\)end ){0,12}"
    ) {
        let calls = calls_of(source.as_bytes()).unwrap_or_default();
        prop_assert!(calls.len() <= source.matches('(').count());
    }
}
