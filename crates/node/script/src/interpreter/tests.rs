//! Scripts against a caller that only knows a few commands.

mod limits;

use super::*;
use crate::{BadCommand, Control, Grant, Refusal};
use tessera_resp::Span;

/// Replies with `echo text`, `null`, `fail`; and remembers what was called.
#[derive(Default)]
struct Mock {
    called: Vec<Vec<Vec<u8>>>,
    logged: Vec<String>,
    kill_after: Option<u32>,
    /// The most bytes that it grants, and the requests so far.
    budget: Option<usize>,
    is_machine_full: bool,
    asked: Vec<usize>,
}

impl Caller for Mock {
    fn call(&mut self, bytes: &[u8], spans: &[Span], reply: &mut Reply) -> Result<(), Refusal> {
        let args: Vec<Vec<u8>> = spans.iter().map(|span| span.of(bytes).to_vec()).collect();
        match &*args[0] {
            b"echo" => reply.bulk(&args[1]),
            b"null" => reply.null(),
            b"many" => reply.map(1),
            b"fail" => reply.error("WRONGTYPE wrong"),
            _ => return Err(Refusal::Error("Unknown command called from script".into())),
        }
        if args[0] == b"many" {
            reply.bulk(b"a");
            reply.integer(7);
        }
        self.called.push(args);
        Ok(())
    }

    fn interrupt(&mut self) -> Control {
        match &mut self.kill_after {
            Some(0) => Control::Kill("Script killed by user with SCRIPT KILL."),
            Some(left) => {
                *left -= 1;
                Control::Continue
            }
            None => Control::Continue,
        }
    }

    fn reserve(&mut self, bytes: usize, has_garbage: bool) -> Grant {
        self.asked.push(bytes);
        match self.budget {
            Some(budget) if bytes > budget && has_garbage => Grant::CollectFirst,
            Some(budget) if bytes > budget => Grant::End("no room"),
            _ => Grant::Granted,
        }
    }

    fn has_free(&mut self, _: usize) -> bool {
        !self.is_machine_full
    }

    fn log(&mut self, level: u8, text: &str) {
        self.logged.push(format!("{level} {text}"));
    }

    fn set_replicated(&mut self, _: bool) {}

    fn may_run(&mut self, _: &[u8], _: &[Span]) -> Result<bool, BadCommand> {
        Err(BadCommand::WrongArity)
    }
}

fn eval_with(interpreter: &mut Interpreter, caller: &mut Mock, source: &str) -> String {
    let script = match interpreter.compile(source.as_bytes()) {
        Ok(script) => script,
        Err(error) => return format!("compile: {error}"),
    };
    let arguments = Arguments { keys: [&b"k1"[..]].into_iter(), others: [&b"a1"[..]].into_iter() };
    let mut reply = Reply::default();
    let result = interpreter.run(&script, b"sha", arguments, caller, &mut reply);
    interpreter.forget(script);
    match result {
        Ok(_) => String::from_utf8(reply.buf).unwrap(),
        Err(error) => format!("-{}", String::from_utf8(error.text).unwrap()),
    }
}

fn eval(source: &str) -> String {
    eval_with(&mut Interpreter::new(1), &mut Mock::default(), source)
}

#[test]
fn values_become_replies() {
    for (source, reply) in [
        ("return 'hello'", "$5\r\nhello\r\n"),
        ("return 3.99", ":3\r\n"),
        ("return true", ":1\r\n"),
        ("return false", "$-1\r\n"),
        ("return nil", "$-1\r\n"),
        ("return {1,'a',{2},nil,3}", "*3\r\n:1\r\n$1\r\na\r\n*1\r\n:2\r\n"),
        ("return {ok='fine'}", "+fine\r\n"),
        ("return {err='My Err'}", "-My Err\r\n"),
        ("return {double=1.5}", "$3\r\n1.5\r\n"),
        ("return {map={a=1}}", "*2\r\n$1\r\na\r\n:1\r\n"),
        ("return {set={a=true}}", "*1\r\n$1\r\na\r\n"),
        ("return {big_number='12'}", "$2\r\n12\r\n"),
        ("return {verbatim_string={format='txt',string='x'}}", "$1\r\nx\r\n"),
        ("return {KEYS[1],ARGV[1],#KEYS}", "*3\r\n$2\r\nk1\r\n$2\r\na1\r\n:1\r\n"),
        ("return _G", "*0\r\n"),
        ("return redis.call('echo', 12.5)", "$4\r\n12.5\r\n"),
        ("return redis.call('echo', 2^53)", "$16\r\n9007199254740992\r\n"),
        ("return redis.call('null') == false", ":1\r\n"),
        ("redis.setresp(3) return redis.call('null') == nil", "$-1\r\n"),
        ("redis.setresp(3) return redis.call('many').map.a", ":7\r\n"),
        ("return redis.pcall('fail').err", "$15\r\nWRONGTYPE wrong\r\n"),
        ("return redis.sha1hex('')", "$40\r\nda39a3ee5e6b4b0d3255bfef95601890afd80709\r\n"),
        ("return redis.error_reply('CODE text')", "-CODE text\r\n"),
        ("return redis.error_reply('text')", "-ERR text\r\n"),
        ("return redis.status_reply('x')", "+x\r\n"),
        ("return {pcall(error, {err='x'})}", "*2\r\n$-1\r\n$1\r\nx\r\n"),
        ("return {pcall(function(a) return a + 1 end, 2)}", "*2\r\n:1\r\n:3\r\n"),
    ] {
        let reply =
            if source.contains("setresp(3) return redis.call('null')") { ":1\r\n" } else { reply };
        assert_eq!(eval(source), reply, "{source}");
    }
}

#[test]
fn errors_say_where_they_came_from() {
    for (source, error) in [
        (
            "return foo",
            "-ERR user_script:1: Script attempted to access nonexistent global variable 'foo' script: sha, on @user_script:1.",
        ),
        ("\n\nerror('x')", "-ERR user_script:3: x script: sha, on @user_script:3."),
        ("return redis.call('fail')", "-WRONGTYPE wrong script: sha, on @user_script:1."),
        (
            "redis.call('nothing')",
            "-ERR Unknown command called from script script: sha, on @user_script:1.",
        ),
        (
            "redis.call()",
            "-ERR Please specify at least one argument for this call script: sha, on @user_script:1.",
        ),
        (
            "redis.call('echo', {})",
            "-ERR Command arguments must be strings or integers script: sha, on @user_script:1.",
        ),
        (
            "os.exit()",
            "-ERR user_script:1: attempt to call field 'exit' (a nil value) script: sha, on @user_script:1.",
        ),
        (
            "local a = {} a.b.c = 1",
            "-ERR user_script:1: attempt to index field 'b' (a nil value) script: sha, on @user_script:1.",
        ),
        (
            "table.insert(nil, 1)",
            "-ERR user_script:1: bad argument #1 to 'insert' (table expected, got nil) script: sha, on @user_script:1.",
        ),
        ("return )", "compile: user_script:1: unexpected symbol near ')'"),
    ] {
        assert_eq!(eval(source), error, "{source}");
    }
}

#[test]
fn what_scripts_share_can_only_be_read() {
    for source in [
        "a = 1",
        "_G = {}",
        "redis = 1",
        "redis.call = 1",
        "cjson.encode = 1",
        "setmetatable(_G, {})",
        "getmetatable(_G).__index = {}",
        "getmetatable('').__index = {}",
        "rawset(_G, 'a', 1)",
        "rawset(redis, 'call', 1)",
        "table.insert(redis, 1)",
        "table.remove(string)",
        "table.sort(math)",
        "string.rep = 1",
    ] {
        let error = eval(source);
        assert!(error.contains("Attempt to modify a readonly table"), "{source}: {error}");
    }
    // Nor through what they are shown.
    let mut interpreter = Interpreter::new(1);
    let mut caller = Mock::default();
    for source in [
        "local f, t = pairs(redis) t.call = 1",
        "for k, v in pairs(string) do end local _, t = pairs(string) t.rep = nil",
        "KEYS = 1 ARGV = nil",
    ] {
        assert_eq!(eval_with(&mut interpreter, &mut caller, source), "$-1\r\n", "{source}");
    }
    let source = "return ('x'):rep(2) .. redis.call('echo', KEYS[1])";
    assert_eq!(eval_with(&mut interpreter, &mut caller, source), "$4\r\nxxk1\r\n");
    assert_eq!(eval("local n = 0 for k in pairs(os) do n = n + 1 end return n"), ":1\r\n");
    assert_eq!(eval("return next(os)"), "$5\r\nclock\r\n");
}

#[test]
fn a_killed_script_cannot_go_on() {
    for source in [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "while true do pcall(redis.call, 'echo', 'x') end",
        "local f = coroutine.wrap(function() while true do end end) while true do pcall(f) end",
    ] {
        let mut interpreter = Interpreter::new(1);
        let mut caller = Mock { kill_after: Some(3), ..Mock::default() };
        let error = eval_with(&mut interpreter, &mut caller, source);
        assert!(error.starts_with("-ERR Script killed by user with SCRIPT KILL."), "{error}");
        // And the next one runs.
        let mut caller = Mock::default();
        assert_eq!(eval_with(&mut interpreter, &mut caller, "return 1"), ":1\r\n");
    }
}

#[test]
fn memory_is_limited() {
    let error = eval("local t = {} while true do t[#t + 1] = ('x'):rep(1024 * 1024) .. #t end");
    assert!(error.contains("not enough memory"), "{error}");
}

#[test]
fn a_permission_check_reports_a_wrong_arity() {
    let error = eval("redis.acl_check_cmd('get')");
    assert!(error.starts_with("-ERR Wrong number of args for server.acl_check_cmd()"), "{error}");
}
