//! Expressions, evaluated on one row.

use super::*;
use proptest::prelude::*;

/// The value or the error of an expression. `@n` is 7, `@s` is a text, and `@gone` is missing.
fn evaluate(text: &str, allows_missing: bool) -> String {
    let names = ["n", "s", "digits", "gone"];
    let text_of = |text: &str| Value::Text(text.into());
    let values = vec![Value::Number(7.0), text_of("Hello, World"), text_of("12")];
    let row = Row { key: Vec::new(), values };
    let meter = Meter::new(&|| false, usize::MAX);
    let context = Context { row: &row, meter: &meter, allows_missing };
    let mut resolve = |name: &[u8]| {
        names.iter().position(|known| known.as_bytes() == name).ok_or(Error::new("unknown"))
    };
    let expression = Expression::parse(text.as_bytes(), &mut resolve);
    match expression.and_then(|it| it.evaluate(&context).map(Cow::into_owned)) {
        Ok(Value::Null) => "null".into(),
        Ok(value) => {
            let texts: Vec<_> = value.items().iter().map(|item| shown(&item.to_text())).collect();
            texts.join("|")
        }
        Err(error) => error.to_string(),
    }
}

fn check(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(evaluate(text, false), *expected, "{text}");
    }
}

#[test]
fn operators_have_the_precedence_of_redis() {
    check(&[
        ("1 + 2 * 3 - 4", "3"),
        ("(1+2)*3", "9"),
        ("@n-1-2", "4"),
        ("2^3^2", "512"),
        ("-2^2 + 1e-1", "4.1"),
        ("@n % 4 / 9", "0.333333333333"),
        ("1 / 0 == inf && -1 / 0 == -inf", "1"),
        ("!@n == 8", "1"),
        ("!0 && 0 || 0", "0"),
        ("1 || @gone", "1"),
        ("@digits > 9 && @digits < '9'", "1"),
        ("@s == 1 || @s == NULL", "0"),
        (r#""it's \"so\"""#, r#"it's "so""#),
    ]);
}

#[test]
fn string_math_and_geo_functions() {
    check(&[
        ("UPPER(@s)", "HELLO, WORLD"),
        ("lower(@n)", "null"),
        ("substr(@s, -5, 3)", "Wor"),
        ("substr(@s, 1, -8)", "ell"),
        ("substr(@s, 99, 1)", ""),
        ("substr(@s, -99, 1)", ""),
        ("format('%s is %s%% %s', @s, @n / 2, NULL)", "Hello, World is 3.5% (null)"),
        ("split(' a, ,b ,,c')", "a|b|c"),
        ("split('xa;b.', ';.', 'x')", "a|b"),
        ("contains('aaaa', 'aa') + contains('ab', '')", "6"),
        ("startswith(@s, 'Hell') + strlen(@s)", "13"),
        ("to_number(@digits) + strlen(to_str(1.5))", "15"),
        ("case(exists(@gone), @gone, 'none')", "none"),
        ("floor(2.5) + ceil(2.5) + abs(-1) + sqrt(16) + log2(8) + log(exp(2))", "15"),
        ("sqrt(@s)", "nan"),
        ("floor(geodistance('13.361389,38.115556', '15.087269 37.502669'))", "166274"),
        ("geodistance(0, 0, '1,0') == geodistance('0,0', 1, 0)", "1"),
        ("geodistance(0, 0, 0, 1)", "111226.3"),
        ("geodistance(@s, '1,0')", "nan"),
    ]);
}

#[test]
fn time_functions() {
    // 1709210096 is Thursday, February 29, 2024, 12:34:56.
    check(&[
        ("timefmt(1709210096)", "2024-02-29T12:34:56Z"),
        ("timefmt(1709210096, '%a %B %e %j %I%p %y %V %q')", "Thu February 29 060 12PM 24 09 %q"),
        ("timefmt(-1, '%c')", "Wed Dec 31 23:59:59 1969"),
        ("timefmt(1609459200, '%G-%V %U %W')", "2020-53 00 00"),
        ("timefmt(1709615045, '%-d %-m %-H %_m %0e %-e %-j %-y')", "5 3 5  3 05 5 65 24"),
        ("timefmt(1709615045, '%^a %#b %#p %^c')", "TUE MAR am TUE MAR  5 05:04:05 2024"),
        ("timefmt(1709615045, '%4d,%_6Y,%5a,%Ey,%Od,%-q,%')", "0005,  2024,  Tue,24,05,%-q,%"),
        ("timefmt(0, '%99999999999999999999d')", "null"),
        ("parsetime('5.3.2024 %', '%-d.%-m.%EY %%')", "1709596800"),
        ("timefmt(1e300)", "null"),
        ("minute(1709210096)", "1709210040"),
        ("hour(1709210096)", "1709208000"),
        ("day(1709210096)", "1709164800"),
        ("month(1709210096)", "1706745600"),
        ("year(1709210096) * 100 + monthofyear(1709210096)", "202401"),
        ("dayofmonth(1709210096) * 10 + dayofweek(1709210096)", "294"),
        ("dayofyear(1709210096)", "59"),
        ("day(-0.5)", "null"),
        ("parsetime('29 feb 24 12:34:56 pm', '%d %b %y %r')", "1709210096"),
        ("parsetime('2024-13-01', '%F')", "null"),
    ]);
}

#[test]
fn errors_say_what_is_wrong() {
    check(&[
        ("1 +", "Syntax error at offset 3 near ''"),
        ("(1 2)", "Syntax error at offset 3 near '2)'"),
        ("foo", "Unknown symbol 'foo'"),
        ("foo()", "Unknown function name 'foo'"),
        ("abs(1, 2)", "Function 'abs' expects 1 arguments, but got 2"),
        ("matched_terms()", "matched_terms is not supported"),
        ("@s + 1", "Could not convert value to a number"),
        ("@s < 1", "Error converting string 'Hello, World' to number"),
        ("format('%s')", "Not enough arguments for format"),
        ("strlen(1)", "Invalid type for argument 0 in function 'strlen'. Expected a string"),
        (&"(".repeat(1000), "An expression has more than 64 levels"),
        (&"1^".repeat(1000), "An expression has more than 64 levels"),
        (&"1+".repeat(40_000), "An expression is longer than 65536 bytes"),
        (&format!("{}1", "1+".repeat(30_000)), "30001"),
    ]);
}

#[test]
fn only_the_filter_of_an_index_can_compare_a_missing_property() {
    assert!(
        evaluate("@gone != 1", false).ends_with("consider using EXISTS if applicable for gone")
    );
    assert_eq!(evaluate("@gone != 1", true), "0");
    assert_eq!(evaluate("@gone == 1 || @n == 7", true), "1");
}

proptest! {
    #[test]
    fn a_formatted_time_is_parsed_back(unix in -30_000_000_000i64..250_000_000_000) {
        let text = format!("parsetime(timefmt({unix}), '%FT%TZ')");
        prop_assert_eq!(evaluate(&text, false), unix.to_string());
    }

    #[test]
    fn an_expression_has_the_same_value_in_parentheses(
        text in r#"(@n|@s|@gone|-?[0-9e.]{1,3}|'%[a-zA-Z]'|[-+*/%^<!,\\]|==|&&|(substr|timefmt|split|format|month)\(@s?|\)){0,9}"#,
    ) {
        let value = evaluate(&text, false);
        if value.parse::<f64>().is_ok() {
            prop_assert_eq!(evaluate(&format!("({text})"), false), value);
        }
    }
}
