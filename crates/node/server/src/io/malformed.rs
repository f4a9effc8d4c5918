//! The part of a malformed request that the log may show (`hide-user-data-from-log no`).
//!
//! A password is never logged. A wrong length can make the next request a part of this one, and
//! that may be AUTH. So the excerpt ends where lines and lengths no longer agree.

use tessera_config::RenamedCommand;
use tessera_table::index::may_carry_secrets;

/// The most bytes of a request that are looked at.
const LONGEST: usize = 128;

/// The beginning of a request, with escapes. `None`: all of it may be secret.
pub(super) fn excerpt(request: &[u8], renamed: &[RenamedCommand]) -> Option<String> {
    let request = &request[..request.len().min(LONGEST)];
    let mut lines = request.split_inclusive(|&byte| byte == b'\n');
    let mut end = lines.next().filter(|line| line.starts_with(b"*"))?.len();
    let mut name = None;
    while let Some(header) = lines.next().filter(|line| line.starts_with(b"$")) {
        let is_announced = |word: &&[u8]| header == format!("${}\r\n", word.len()).as_bytes();
        let word = lines.next().and_then(|line| line.strip_suffix(b"\r\n"));
        let Some(word) = word.filter(is_announced) else {
            // An inline command may have run into this line. Its arguments follow a blank.
            end += header.iter().take_while(|byte| !byte.is_ascii_whitespace()).count();
            break;
        };
        end += header.len() + word.len() + b"\r\n".len();
        name.get_or_insert(word);
    }
    let name = name?;
    let is_renamed = renamed.iter().any(|command| command.to.eq_ignore_ascii_case(name));
    (!is_renamed && !may_carry_secrets(name)).then(|| request[..end].escape_ascii().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_shown_up_to_its_fault_unless_it_may_have_a_password() {
        tessera_commands::install();
        for (request, expected) in [
            ("*3|$3|SET|$1|x|$blabla|more|", Some("*3|$3|SET|$1|x|$blabla")),
            ("*3|$3|SET|$1|x|$1AUTH secret|", Some("*3|$3|SET|$1|x|$1AUTH")),
            ("*3|$3|SET|$1|x|*2|$4|AUTH|$6|secret|", Some("*3|$3|SET|$1|x|")),
            ("*3|$3|SET|$9|x|AUTH secret|", Some("*3|$3|SET|$9")),
            ("*3|$4|auth|$6|secret|$x|", None),
            ("*5|$6|CONFIG|$3|SET|$11|requirepass|$6|secret|$x|", None),
            ("*3|$5|LOGIN|$6|secret|$x|", None),
            ("*1|$secret|", None),
            ("GET \"secret|", None),
            ("", None),
        ] {
            let expected = expected.map(|text| text.replace('|', "\\r\\n"));
            assert_eq!(
                excerpt(request.replace('|', "\r\n").as_bytes(), &[]),
                expected,
                "{request}"
            );
        }
    }
}
