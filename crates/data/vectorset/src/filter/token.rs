//! Splitting an expression into tokens.

use super::{Expression, Operator, Value, take_byte, take_quoted, take_while};
use tessera_collections::parse_double_lossy;

pub(super) enum Token<'a> {
    Operand(Expression<'a>),
    Binary(Operator),
    Not,
    Open,
    Close,
}

/// The binary operators. A spelling comes before those that it begins with.
const OPERATORS: [(&str, Operator); 17] = [
    ("or", Operator::Or),
    ("||", Operator::Or),
    ("and", Operator::And),
    ("&&", Operator::And),
    ("==", Operator::Equal),
    ("!=", Operator::NotEqual),
    ("<=", Operator::LessOrEqual),
    ("<", Operator::Less),
    (">=", Operator::GreaterOrEqual),
    (">", Operator::Greater),
    ("in", Operator::In),
    ("+", Operator::Add),
    ("-", Operator::Subtract),
    ("**", Operator::Power),
    ("*", Operator::Multiply),
    ("/", Operator::Divide),
    ("%", Operator::Remainder),
];

/// The tokens of an expression, or else the rest of it behind what is not a token.
pub(super) fn tokens(mut rest: &[u8]) -> Result<Vec<Token<'_>>, &[u8]> {
    let mut tokens = Vec::new();
    loop {
        rest = rest.trim_ascii_start();
        if rest.is_empty() {
            return Ok(tokens);
        }
        let follows_value = matches!(tokens.last(), Some(Token::Operand(_) | Token::Close));
        let token = take_token(&mut rest, follows_value);
        tokens.push(token.ok_or(rest)?);
    }
}

fn take_token<'a>(rest: &mut &'a [u8], follows_value: bool) -> Option<Token<'a>> {
    let operand = match **rest {
        [b'-', b'0'..=b'9', ..] if !follows_value => Expression::Constant(take_constant(rest)?),
        [b'0'..=b'9' | b'"' | b'\'', ..] => Expression::Constant(take_constant(rest)?),
        [b'[', ..] => Expression::List(take_list(rest)?),
        [b'.', first, ..] if is_in_field_name(&first) => {
            take_byte(rest, b'.');
            Expression::Field(take_while(rest, is_in_field_name))
        }
        _ => return take_word(rest),
    };
    Some(Token::Operand(operand))
}

fn is_in_field_name(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_-".contains(byte)
}

/// Takes a number or a text. A backslash keeps a quote from ending a text, and stays in it.
fn take_constant<'a>(rest: &mut &'a [u8]) -> Option<Value<'a>> {
    if let [b'"' | b'\'', ..] = rest {
        let text = take_quoted(rest);
        if text.is_none() {
            *rest = &[];
        }
        return Some(Value::Text(text?.into()));
    }
    let sign = if take_byte(rest, b'-') { -1.0 } else { 1.0 };
    let digits = take_while(rest, |byte| byte.is_ascii_digit() || b".eE".contains(byte));
    Some(Value::Number(sign * parse_double_lossy(digits)?))
}

/// Takes a list of constants, which may end with a comma.
fn take_list<'a>(rest: &mut &'a [u8]) -> Option<Vec<Value<'a>>> {
    take_byte(rest, b'[');
    let mut values = Vec::new();
    while !take_byte(rest, b']') {
        if !matches!(rest.first()?, b'0'..=b'9' | b'-' | b'"' | b'\'') {
            return None;
        }
        values.push(take_constant(rest)?);
        if !take_byte(rest, b',') && !rest.starts_with(b"]") {
            return None;
        }
    }
    Some(values)
}

/// Takes an operator, a parenthesis or `null`.
fn take_word<'a>(rest: &mut &'a [u8]) -> Option<Token<'a>> {
    let mut take = |word: &str| rest.strip_prefix(word.as_bytes()).map(|it| *rest = it).is_some();
    if let Some(&(_, operator)) = OPERATORS.iter().find(|(word, _)| take(word)) {
        Some(Token::Binary(operator))
    } else if take("!") || take("not") {
        Some(Token::Not)
    } else if take("(") {
        Some(Token::Open)
    } else if take(")") {
        Some(Token::Close)
    } else if take("null") {
        Some(Token::Operand(Expression::Constant(Value::Null)))
    } else {
        // Redis' message points behind an unknown word.
        take_while(rest, |byte| byte.is_ascii_alphabetic() || b"+-*/%!()<>=|&".contains(byte));
        None
    }
}
