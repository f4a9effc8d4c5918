//! cjson, cmsgpack, struct, bit, and the functions of `string` that are ours. What is expected came
//! from Valkey 8.1.

mod support;

use support::{Nobody, eval};
use tessera_script::Interpreter;

fn expect(cases: &[(&str, &str)]) {
    let mut interpreter = Interpreter::new(1);
    for (expression, expected) in cases {
        let reply = eval(&mut interpreter, &mut Nobody, &format!("return {expression}"), &[]);
        let shown = match reply.strip_prefix('$') {
            Some(bulk) => {
                bulk.split_once("\r\n").map_or("", |(_, text)| text.trim_end_matches("\r\n"))
            }
            None => reply.trim_end(),
        };
        let shown = shown.split(" script: ").next().unwrap_or_default();
        assert_eq!(shown, *expected, "{expression}");
    }
}

#[test]
fn json() {
    expect(&[
        (r#"cjson.encode({1, 2.5, "a/b", true, cjson.null})"#, r#"[1,2.5,"a\/b",true,null]"#),
        (r#"cjson.encode({})"#, "{}"),
        (
            "(function(own) own.encode_number_precision(2) \
             return own.encode(0.126) .. cjson.encode(0.126) .. own.new().encode(0.126) \
             end)(cjson.new())",
            "0.130.1260.126",
        ),
        ("tostring(pcall(cjson.new().decode, '{'))", "false"),
        (r#"cjson.encode({a = {b = 1e20}})"#, r#"{"a":{"b":1e+20}}"#),
        (r#"cjson.encode(0.1)"#, "0.1"),
        (r#"cjson.encode(1/3)"#, "0.33333333333333"),
        (r#"cjson.encode('\0\t\127é')"#, r#""\u0000\t\u007fé""#),
        (r#"cjson.encode({[1] = 1, [3] = 3})"#, "[1,null,3]"),
        (
            r#"cjson.encode({[1] = 1, [100] = 3})"#,
            "-ERR user_script:1: Cannot serialise table: excessively sparse array",
        ),
        (
            r#"cjson.encode(1/0)"#,
            "-ERR user_script:1: Cannot serialise number: must not be NaN or Inf",
        ),
        (
            r#"cjson.encode(tostring)"#,
            "-ERR user_script:1: Cannot serialise function: type not supported",
        ),
        (r#"cjson.decode('{"a": [1, {"b": "\\u00e9\\ud83d\\ude00"}]}').a[2].b"#, "é😀"),
        (r#"tostring(cjson.decode('[null]')[1] == cjson.null)"#, "true"),
        (r#"cjson.decode(' 0x10 ')"#, ":16"),
        (
            r#"cjson.decode('[1')"#,
            "-ERR user_script:1: Expected comma or array end but found T_END at character 3",
        ),
        (
            r#"cjson.decode('{"a" 1}')"#,
            "-ERR user_script:1: Expected colon but found T_NUMBER at character 6",
        ),
        (
            r#"cjson.decode('bad')"#,
            "-ERR user_script:1: Expected value but found invalid token at character 1",
        ),
        (
            r#"cjson.decode('"a')"#,
            "-ERR user_script:1: Expected value but found unexpected end of string at character 3",
        ),
    ]);
}

#[test]
fn message_pack() {
    let hex = |value: &str| {
        format!(
            "(cmsgpack.pack({value}):gsub('.', function(c) return ('%02x'):format(c:byte()) end))"
        )
    };
    for (value, packed) in [
        ("1", "01"),
        ("-1", "ff"),
        ("300", "cd012c"),
        ("-1099511627776", "d3ffffff0000000000"),
        ("0.1", "cb3fb999999999999a"),
        ("1.5", "ca3fc00000"),
        ("'abc'", "a3616263"),
        ("{1, 2}", "920102"),
        ("{a = true}", "81a161c3"),
        ("nil", "c0"),
        ("1, 'a'", "01a161"),
    ] {
        expect(&[(&hex(value), packed)]);
    }
    expect(&[
        ("cmsgpack.unpack(cmsgpack.pack({1, {a = 'b'}}))[2].a", "b"),
        ("cmsgpack.unpack('\\221')", "-ERR user_script:1: Missing bytes in input."),
        ("cmsgpack.unpack('\\193')", "-ERR user_script:1: Bad data format in input."),
        ("{cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3), 1)}", "*2\r\n:2\r\n:2"),
    ]);
}

#[test]
fn packed_structures() {
    expect(&[
        ("#struct.pack('>I2hi4dfs', 1, -2, 3, 4.5, 5.5, 'abc')", ":24"),
        ("{struct.unpack('>I2h', struct.pack('>I2h', 65535, -2))}", "*3\r\n:65535\r\n:-2\r\n:5"),
        ("{struct.unpack('bc0', '\\3abcd')}", "*2\r\n$3\r\nabc\r\n:5"),
        ("struct.size('!4bi4')", ":8"),
        (
            "struct.unpack('i4', 'abc')",
            "-ERR user_script:1: bad argument #2 to 'unpack' (data string too short)",
        ),
        (
            "struct.pack('q')",
            "-ERR user_script:1: bad argument #1 to 'pack' (invalid format option 'q')",
        ),
    ]);
}

#[test]
fn bits() {
    expect(&[
        ("bit.band(0xff, 0x0f)", ":15"),
        ("bit.bnot(0)", ":-1"),
        ("bit.lshift(1, 31)", ":-2147483648"),
        ("bit.arshift(-8, 2)", ":-2"),
        ("bit.tohex(65535, -4)", "FFFF"),
        ("bit.tohex(65535, -2147483648)", "0000FFFF"),
        ("bit.bswap(0x01020304)", ":67305985"),
    ]);
}

#[test]
fn strings() {
    expect(&[
        ("{('hello world'):find('o w')}", "*2\r\n:5\r\n:7"),
        ("{('hello'):find('l+')}", "*2\r\n:3\r\n:4"),
        ("{('a.b'):find('.', 1, true)}", "*2\r\n:2\r\n:2"),
        ("{('key=value'):match('^(%w+)=(%w+)$')}", "*2\r\n$3\r\nkey\r\n$5\r\nvalue"),
        ("('hello'):gsub('l', {l = 'L'})", "heLLo"),
        ("('abc'):gsub('%w', '%0%0')", "aabbcc"),
        ("('abc'):gsub('', '-')", "-a-b-c-"),
        (
            "(function() local n = 0 for k, v in ('a=1,b=2'):gmatch('(%w+)=(%w+)') do n = n + v end return n end)()",
            ":3",
        ),
        ("('x'):rep(3)", "xxx"),
    ]);
}

#[test]
fn any_value_can_be_an_error() {
    expect(&[
        ("error({code = 1})", "-ERR unknown error"),
        ("error({})", "-ERR unknown error"),
        ("error({err = {}})", "-ERR unknown error"),
        ("error({err = true})", "-ERR unknown error"),
        ("error({err = 1.5})", "-1.5"),
        (r"error({err = 'A b\0c'})", "-A b"),
        ("error()", "-ERR nil"),
        ("error(true)", "-ERR true"),
        ("error(1e100, 0)", "-ERR 1e+100"),
    ]);
}

/// A table is traversed in the order of its keys' hashes. Keys that all have one hash are traversed
/// in an order that does not depend on their text.
#[test]
fn every_byte_of_a_string_counts_for_its_hash() {
    let ignored_bytes = "(function()
        local function order(len, at, first)
            local keys, seen = {}, {}
            for number = 1, 16 do
                local byte = string.char(first + number * number % 97)
                keys[('x'):rep(at - 1) .. byte .. ('x'):rep(len - at)] = number
            end
            for _, number in pairs(keys) do seen[#seen + 1] = number end
            return table.concat(seen, ' ')
        end
        local ignored = 0
        for _, len in ipairs({ 31, 32, 98, 128, 129, 135, 500 }) do
            for at = 1, len do
                if order(len, at, 0) == order(len, at, 101) then ignored = ignored + 1 end
            end
        end
        return ignored
    end)()";
    expect(&[(ignored_bytes, ":0")]);
}

/// C leaves these results to the processor. What is expected came from Lua on x86-64.
#[test]
fn arithmetic_is_the_same_on_every_processor() {
    expect(&[
        // A fused multiply-add gives other remainders.
        ("tostring(1e17 % 3)", "0"),
        ("tostring(5.5 % 0.1)", "0"),
        ("(function(a, b) return tostring(a % b) end)(2^63, 1000)", "0"),
        // Arm saturates conversions.
        ("string.format('%x', -1)", "ffffffffffffffff"),
        ("string.format('%x', 2^63)", "8000000000000000"),
        ("string.format('%u', -2.5)", "18446744073709551614"),
        ("string.format('%d', 2^53)", "9007199254740992"),
        ("string.format('%d', 2^63)", "-9223372036854775808"),
        ("string.format('%d', 0/0)", "-9223372036854775808"),
        ("string.format('a%cb', 2^31 + 65)", "ab"),
        ("('abc'):sub(2, 2^62)", "bc"),
        ("('abc'):sub(2^63)", "abc"),
        ("('abc'):sub(1, math.huge)", ""),
        // `char` is unsigned on Linux for Arm.
        (r"('\200'):byte()", ":200"),
        (r"tostring('\200' > 'a')", "true"),
    ]);
}
