//! A file of connection options, named by `--options` or `TESSERA_OPTIONS`.
//!
//! A line has one option as on the command line, with redis.conf's quoting. The file gives the
//! defaults, so a tool parses its command line again on top of them.

use std::fs::File;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use tessera_client::reason;
use tessera_config::{split_args, text};

use super::options::{Options, UsageError, path};
use super::table::{CONNECTION, ENCRYPTION};

const VARIABLE: &str = "TESSERA_OPTIONS";
/// The options whose values are relative to the file's directory.
const PATHS: [&str; 5] = ["-s", "--cacert", "--cacertdir", "--cert", "--key"];

/// Why a line is refused. The text never quotes the line, which may be a password.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error("the quotes are unbalanced")]
    Quotes,
    #[error("it is not a connection or TLS option, such as `--pass secret` or `--tls`")]
    Unknown,
    #[error("{0} takes no value, and each option needs a line of its own")]
    NoValue(&'static str),
    #[error("{0} takes one value, in quotes if it has spaces")]
    OneValue(&'static str),
    #[error(transparent)]
    Value(#[from] UsageError),
}

impl Options {
    /// Takes the defaults from the file that a parsed command line or the environment names.
    /// Returns whether there is one.
    pub(crate) fn read_file(&mut self, given: &Options) -> Result<bool, UsageError> {
        let file = given.file.clone().or_else(|| std::env::var_os(VARIABLE).map(PathBuf::from));
        let Some(file) = file.filter(|file| !file.as_os_str().is_empty()) else { return Ok(false) };
        let invalid = |why| UsageError::File { file: file.clone(), why };
        let read = File::open(&file).and_then(text::read);
        let lines = read.map_err(|error| invalid(reason(&error)))?;
        let real = file.canonicalize().unwrap_or_else(|_| file.clone());
        self.take_lines(&lines, real.parent().unwrap_or(&real)).map_err(invalid)?;
        if given.given.iter().any(|option| ["-h", "-u"].contains(option)) {
            self.fallbacks.clear();
        }
        // Another port, such as the proxy port, is the same on all hosts.
        if given.given.contains(&"-p") {
            self.fallbacks.iter_mut().for_each(|(_, port)| *port = given.port);
        }
        self.file = Some(file);
        let user = self.user.as_deref().unwrap_or(b"default");
        let is_other_user = given.user.as_ref().is_some_and(|given| given != user);
        self.file_password = self.password.take().filter(|_| !is_other_user);
        Ok(true)
    }

    fn take_lines(&mut self, lines: &[u8], dir: &Path) -> Result<(), String> {
        for (line, number) in lines.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).zip(1..) {
            if line.is_empty() || line.starts_with(b"#") {
                continue;
            }
            self.take_line(line, dir).map_err(|why| match text::hidden_cause(line) {
                Some(cause) => format!("line {number}: {why}. {cause}"),
                None => format!("line {number}: {why}"),
            })?;
        }
        Ok(())
    }

    fn take_line(&mut self, line: &[u8], dir: &Path) -> Result<(), LineError> {
        let words = split_args(line).map_err(|_| LineError::Quotes)?;
        let (first, values) = words.split_first().ok_or(LineError::Unknown)?;
        let is_named = |name: &&str| first.eq_ignore_ascii_case(name.as_bytes());
        let choices = CONNECTION.iter().chain(ENCRYPTION);
        let mut choices = choices.filter(|choice| choice.names != ["--options"]);
        let choice = choices.find(|it| it.names.iter().any(is_named)).ok_or(LineError::Unknown)?;
        let name = choice.names[choice.names.len() - 1];
        let value = match (choice.value, values) {
            ("", []) => Vec::new(),
            ("", _) => return Err(LineError::NoValue(name)),
            (_, [it]) if PATHS.contains(&name) => dir.join(path(it)).into_os_string().into_vec(),
            (_, [value]) => value.clone(),
            _ => return Err(LineError::OneValue(name)),
        };
        Ok((choice.set)(self, &value)?)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Names;
    use super::super::options::Parsed;
    use super::*;

    fn defaults() -> Options {
        Options::new(Names::of("redis-cli"), false)
    }

    fn parse(contents: &str, line: &str) -> Result<Options, String> {
        let temp = tempfile::tempdir().unwrap();
        let file = temp.path().join("tools.conf");
        std::fs::write(&file, contents).unwrap();
        let words = line.split_whitespace().chain(["--options", file.to_str().unwrap()]);
        match defaults().parse_with_file(&words.map(Vec::from).collect::<Vec<_>>()) {
            Ok(Parsed::Run(options)) => Ok(*options),
            other => Err(other.unwrap_err().to_string()),
        }
    }

    #[test]
    fn the_command_line_outranks_the_file() {
        let file = "\u{feff}# tools\r\n-h a\r\n-p 1\r\n--TLS\r\n--cacert ca.crt\r\n--pass 'x y'";
        let options = parse(file, "-p 2").unwrap();
        assert_eq!((&*options.host, options.port, options.tls), ("a", 2, true));
        assert!(Path::new(&options.tls_files.ca_cert_file).is_absolute());
        assert_eq!(options.file_password.unwrap(), b"x y");
        assert_eq!(parse(file, "--user app").unwrap().file_password, None);
        assert!(parse(file, "--user default").unwrap().file_password.is_some());
        assert_eq!(parse("--fallback [::1]:7", "").unwrap().fallbacks, [("::1".to_owned(), 7)]);
        assert_eq!(parse("--fallback b:7", "-h a").unwrap().fallbacks, []);
        assert_eq!(parse("--fallback b:7", "-p 8").unwrap().fallbacks, [("b".to_owned(), 8)]);
    }

    #[test]
    fn an_error_names_the_line_without_quoting_it() {
        for line in ["sesame", "--pass open sesame", "--pass 'sesame", "--options sesame", "-x"] {
            let error = parse(&format!("--tls\n{line}"), "").unwrap_err();
            assert!(error.contains("tools.conf: line 2") && !error.contains("sesame"), "{error}");
        }
    }

    proptest::proptest! {
        #[test]
        fn no_text_does_more_than_connect(text in "(-[a-z46] |--key |redis://|.{0,4}|\n){0,12}") {
            let mut options = defaults();
            let _ = options.take_lines(text.as_bytes(), Path::new("/"));
            assert!(options.words.is_empty() && options.mode.is_none() && options.repeat == 1);
        }
    }
}
