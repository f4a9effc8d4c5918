//! The commands of a test: the usual ones, or those of the command line.

use super::options::Wanted;
use crate::console::options::text;
use tessera_load::{Places, Template};

/// The words of a command.
type Words = Vec<Vec<u8>>;

/// A usual test. In a cluster, `{tag}` in its keys chooses the node; elsewhere it is left out.
struct Usual {
    /// The names that select it with `-t`.
    names: &'static [&'static str],
    title: &'static str,
    words: &'static str,
}

const fn usual(names: &'static [&'static str], title: &'static str, words: &'static str) -> Usual {
    Usual { names, title, words }
}

/// All tests, in the order in which they run: redis-benchmark's.
static USUAL: &[Usual] = &[
    usual(&["ping_inline", "ping"], "PING_INLINE", ""),
    usual(&["ping_mbulk", "ping"], "PING_MBULK", "PING"),
    usual(&["set"], "SET", "SET key:{tag}:__rand_int__ __data__"),
    usual(&["get"], "GET", "GET key:{tag}:__rand_int__"),
    usual(&["incr"], "INCR", "INCR counter:{tag}:__rand_int__"),
    usual(&["lpush"], "LPUSH", "LPUSH mylist:{tag} __data__"),
    usual(&["rpush"], "RPUSH", "RPUSH mylist:{tag} __data__"),
    usual(&["lpop"], "LPOP", "LPOP mylist:{tag}"),
    usual(&["rpop"], "RPOP", "RPOP mylist:{tag}"),
    usual(&["sadd"], "SADD", "SADD myset:{tag} element:__rand_int__"),
    usual(&["hset"], "HSET", "HSET myhash:{tag} element:__rand_int__ __data__"),
    usual(&["spop"], "SPOP", "SPOP myset:{tag}"),
    usual(&["zadd"], "ZADD", "ZADD myzset:{tag} __score__ element:__rand_int__"),
    usual(&["zpopmin"], "ZPOPMIN", "ZPOPMIN myzset:{tag}"),
    usual(
        &["lrange", "lrange_100", "lrange_300", "lrange_500", "lrange_600"],
        "LPUSH (needed to benchmark LRANGE)",
        "LPUSH mylist:{tag} __data__",
    ),
    usual(&["lrange", "lrange_100"], "LRANGE_100 (first 100 elements)", "LRANGE mylist:{tag} 0 99"),
    usual(
        &["lrange", "lrange_300"],
        "LRANGE_300 (first 300 elements)",
        "LRANGE mylist:{tag} 0 299",
    ),
    usual(
        &["lrange", "lrange_500"],
        "LRANGE_500 (first 500 elements)",
        "LRANGE mylist:{tag} 0 499",
    ),
    usual(
        &["lrange", "lrange_600"],
        "LRANGE_600 (first 600 elements)",
        "LRANGE mylist:{tag} 0 599",
    ),
    usual(
        &["mset"],
        "MSET (10 keys)",
        "MSET key:{tag}:__rand_int__ __data__ key:{tag}:__rand_int__ __data__ \
         key:{tag}:__rand_int__ __data__ key:{tag}:__rand_int__ __data__ \
         key:{tag}:__rand_int__ __data__ key:{tag}:__rand_int__ __data__ \
         key:{tag}:__rand_int__ __data__ key:{tag}:__rand_int__ __data__ \
         key:{tag}:__rand_int__ __data__ key:{tag}:__rand_int__ __data__",
    ),
    usual(
        &["mget"],
        "MGET (10 keys)",
        "MGET key:{tag}:__rand_int__ key:{tag}:__rand_int__ key:{tag}:__rand_int__ \
         key:{tag}:__rand_int__ key:{tag}:__rand_int__ key:{tag}:__rand_int__ \
         key:{tag}:__rand_int__ key:{tag}:__rand_int__ key:{tag}:__rand_int__ \
         key:{tag}:__rand_int__",
    ),
    usual(&["xadd"], "XADD", "XADD mystream:{tag} * myfield __data__"),
];

/// The commands that one test sends.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Test {
    pub(crate) title: String,
    pub(crate) templates: Vec<Template>,
    /// How often each command comes; empty: all in turn.
    pub(crate) weights: Vec<u64>,
    /// A command that each server is sent before.
    pub(crate) preparation: Option<Words>,
}

impl Test {
    fn new(title: &str, templates: Vec<Template>) -> Test {
        Test { title: title.to_owned(), templates, weights: Vec::new(), preparation: None }
    }
}

/// The tests that are asked for by name.
pub(crate) fn by_name(wanted: &Wanted) -> Vec<Test> {
    let is_wanted = |names: &[&str], usually: bool| match &wanted.tests {
        Some(tests) => names.iter().any(|name| tests.iter().any(|test| test == name)),
        None => usually,
    };
    let template = |words: &str| {
        let score = if wanted.space.is_some() { "__rand_int__" } else { "0" };
        let words = words.replace("__score__", score);
        let words = if wanted.in_cluster { words } else { words.replace(":{tag}", "") };
        Template::of_words(&words.split(' ').collect::<Vec<_>>(), places(wanted))
    };
    let usual = USUAL.iter().filter(|one| is_wanted(one.names, true)).map(|one| {
        let template =
            if one.words.is_empty() { Template::line("PING") } else { template(one.words) };
        Test::new(one.title, vec![template])
    });
    let mut tests: Vec<Test> = usual.collect();
    // Older servers have no functions, so these are only run if they are asked for.
    if is_wanted(&["function_load"], false) {
        let load = Template::of_words(&library(wanted.functions), places(wanted));
        tests.push(Test::new("FUNCTION LOAD", vec![load]));
    }
    if is_wanted(&["fcall"], false) {
        let keys = (1..=wanted.function_keys).map(|key| format!(" key{key}:{{tag}}"));
        let words = format!("FCALL foo1 {}{}", wanted.function_keys, keys.collect::<String>());
        let test = Test::new("FCALL", vec![template(&words)]);
        tests.push(Test { preparation: Some(library(wanted.functions)), ..test });
    }
    tests
}

/// The command that loads so many functions.
fn library(functions: usize) -> Words {
    let mut code = "#!lua name=benchlib\n".to_owned();
    for number in 1..=functions {
        code.push_str(&format!(
            "redis.register_function('foo{number}', function() return 0 end)\n"
        ));
    }
    ["FUNCTION", "LOAD", "REPLACE", &code].map(|word| word.as_bytes().to_vec()).to_vec()
}

fn places(wanted: &Wanted) -> Places {
    Places { numbers: wanted.space.is_some(), tags: wanted.in_cluster }
}

/// Why the commands of the command line make no test.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("There is no command.")]
    None,
    #[error("These are too many commands.")]
    TooMany,
    #[error(
        "The key '{0}' belongs to one node. Put {{tag}} into it, or __rand_int__ with -r, so that \
         all nodes get a part of the load."
    )]
    FixedKey(String),
}

/// The number before a command, and the command.
type Counted<'a> = (u32, &'a [Vec<u8>]);

/// The commands of the command line.
fn split(words: &[Vec<u8>]) -> Result<Vec<Counted<'_>>, CommandError> {
    let commands = words.split(|word| word == b";").filter(|command| !command.is_empty());
    let commands: Vec<_> = commands
        .map(|command| match text(&command[0]).parse() {
            Ok(count) if command.len() > 1 => (count, &command[1..]),
            _ => (1, command),
        })
        .collect();
    match commands.iter().map(|(count, _)| u64::from(*count)).sum::<u64>() {
        0 => Err(CommandError::None),
        1..=10_000 => Ok(commands),
        _ => Err(CommandError::TooMany),
    }
}

/// The test of the command line. `key_of` finds the word that is the first key of a command; it is
/// only asked for clusters.
///
/// # Errors
/// If there is no command, or one that cannot be sent to every node.
pub(crate) fn by_words<E: From<CommandError>>(
    wanted: &Wanted,
    mut key_of: impl FnMut(&[Vec<u8>]) -> Result<Option<usize>, E>,
) -> Result<Test, E> {
    let title = wanted.words.iter().map(|word| text(word)).collect::<Vec<_>>().join(" ");
    let mut test = Test::new(&title, Vec::new());
    for (count, words) in split(&wanted.words)? {
        let mut template = Template::of_words(words, places(wanted));
        if wanted.in_cluster
            && let Some(key) = key_of(words)?
        {
            template =
                template.with_key(key).ok_or_else(|| CommandError::FixedKey(text(&words[key])))?;
        }
        if wanted.is_mixed {
            test.templates.push(template);
            test.weights.push(count.into());
        } else {
            test.templates.extend(std::iter::repeat_n(template, count as usize));
        }
    }
    Ok(test)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::Names;

    fn wanted(words: &str) -> Wanted {
        let words = words.split(' ').filter(|word| !word.is_empty());
        let words = words.map(|word| word.as_bytes().to_vec()).collect();
        let names = Names { program: "redis-benchmark", product: "Redis" };
        Wanted { words, ..Wanted::new(names) }
    }

    fn titles(tests: &str) -> Vec<String> {
        let tests = Some(tests.split(',').map(str::to_owned).collect());
        by_name(&Wanted { tests, ..wanted("") }).into_iter().map(|test| test.title).collect()
    }

    #[test]
    fn tests_are_chosen_by_name() {
        assert_eq!(titles("get,set,nonsense"), ["SET", "GET"]);
        assert_eq!(titles("ping"), ["PING_INLINE", "PING_MBULK"]);
        let needed = "LPUSH (needed to benchmark LRANGE)";
        assert_eq!(titles("lrange_300"), [needed, "LRANGE_300 (first 300 elements)"]);
        assert_eq!(titles("fcall,function_load"), ["FUNCTION LOAD", "FCALL"]);
        assert_eq!(by_name(&wanted("")).len(), USUAL.len());
    }

    #[test]
    fn commands_of_the_command_line_are_repeated_or_weighed() {
        let key = |_: &[Vec<u8>]| Ok::<_, CommandError>(Some(1));
        let test = by_words(&wanted("MULTI ; 3 SET a b ; EXEC ;"), key).expect("a test");
        assert_eq!((test.title.as_str(), test.templates.len()), ("MULTI ; 3 SET a b ; EXEC ;", 5));
        let mixed = Wanted { is_mixed: true, ..wanted("9 GET a ; SET a b") };
        assert_eq!(by_words(&mixed, key).expect("a test").weights, [9, 1]);
        for words in [";", "0 GET a", "99999 GET a"] {
            assert!(by_words(&wanted(words), key).is_err(), "{words}");
        }
    }

    #[test]
    fn a_key_of_one_node_is_refused_in_a_cluster() {
        let key = |_: &[Vec<u8>]| Ok::<_, CommandError>(Some(1));
        let test = |words| by_words(&Wanted { in_cluster: true, ..wanted(words) }, key);
        assert!(test("GET a{tag}").is_ok());
        assert!(
            test("GET a")
                .expect_err("one node")
                .to_string()
                .starts_with("The key 'a' belongs to one")
        );
    }
}
