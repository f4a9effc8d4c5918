//! FILTER expressions. Redis 8.8 gives the same results, but has no limits.

use crate::{TYPE, run};
use proptest::prelude::*;
use tessera_datatype::test_host::TestHost;

const ATTRIBUTES: &str = r#"{"o": {"x": "}", "n": 0}, "n": 5, "s": "abc", "digits": "12", "n": 6,
    "yes": true, "none": null, "list": [1, "x", [2]], "objects": [{}], "a-b": "q\"\t"}"#;

fn filter(attributes: &str, expression: &str) -> String {
    let mut host = TestHost::unchecked(&[TYPE]);
    run(&mut host, &["VADD", "k", "VALUES", "1", "1", "a", "SETATTR", attributes]);
    run(&mut host, &["VSIM", "k", "ELE", "a", "FILTER", expression])
}

#[test]
fn expressions_match_as_in_redis() {
    for (expression, matches) in [
        (".n == 5 and .s == 'abc' && .yes", true),
        (".n -1 == 4 and 5 - -1 == 6 and -7 % 4 == -3 and .n / 2 >= 2.5", true),
        ("2 * 2 ** 3 ** 2 == 1024", true),
        ("1 or 1 and 0", true),
        ("(1 || 1) && 0", false),
        ("not 0 == 5", false),
        (".digits == 12 and .s == 0", true),
        (".digits == '12.0'", false),
        (".s < 'abd'", false),
        (".none == null and .none != 0 and !.none", true),
        ("'x' in .list and .n in [-1, '5',] and 'bc' in .s", true),
        ("2 in .list", false),
        (".a-b == 'q\"\t'", true),
        ("1 or .missing", false),
        ("1 or .o", false),
        ("1 or .objects", false),
    ] {
        let expected = if matches { "*1 a" } else { "*0" };
        assert_eq!(filter(ATTRIBUTES, expression), expected, "{expression}");
    }
    assert_eq!(filter("", "1"), "*0");
    assert_eq!(filter(r#"{"n":1 and so on"#, ".n"), "*1 a");
    assert_eq!(filter(r#"{"b":tru,"n":1}"#, ".n"), "*0");
}

#[test]
fn a_syntax_error_shows_its_place() {
    for (expression, near) in
        [("1 and @", "@"), ("abc def", " def"), ("1 in [1 2]", "2]"), ("(1", "(1"), ("1 1", "1 1")]
    {
        let expected = format!("-ERR syntax error in FILTER expression near: {near}");
        assert_eq!(filter("{}", expression), expected);
    }
}

#[test]
fn depth_and_length_are_limited() {
    for step in ["(", "!", "1**"] {
        let reply = filter("{}", &(step.repeat(50_000) + "1"));
        assert_eq!(reply, "-ERR FILTER expression is nested too deeply");
    }
    assert_eq!(filter("{}", &("0||".repeat(50_000) + "1")), "*1 a");
    let reply = filter("{}", &"0||".repeat(100_000));
    assert_eq!(reply, "-ERR FILTER expression is longer than 256 KiB");
    let deep = format!(r#"{{"deep":{}{},"n":1}}"#, "[".repeat(100_000), "]".repeat(100_000));
    assert_eq!([filter(&deep, ".deep"), filter(&deep, ".n")], ["*0", "*1 a"]);
}

proptest! {
    #[test]
    fn any_expression_and_attributes_get_a_reply(
        attributes in r#"\{"n":([\[\]{},:"\\ 1e-]|"n"|true){0,12}"#,
        expression in r#"(\.n|[-!()\[\],'\\1*]|in|null){1,6}"#,
    ) {
        let reply = filter(&attributes, &expression);
        prop_assert!(reply == "*0" || reply == "*1 a" || reply.starts_with("-ERR syntax error"));
    }
}
