//! Tests of reading a configuration.

use proptest::prelude::*;

use super::*;

fn no_include(path: &str) -> Result<Vec<Source>, IncludeError> {
    Err(IncludeError(format!("no file {path}")))
}

fn read(text: &str) -> Result<Loaded, ParseError> {
    load(Config::default(), [Source::new("redis.conf", text)], &mut no_include)
}

#[test]
fn a_file_as_the_guides_have_it() {
    let loaded = read(
        "# a node\nport 7000\r\nCluster-Enabled yes\ncluster-config-file nodes-7000.conf\n\
             cluster-node-timeout 5000\n\n  daemonize yes\nrequirepass \"pa ss\"\n\
             primaryauth 'pa ss'\nmaxmemory 100mb\nbind 127.0.0.1 -::1\n",
    );
    let config = loaded.expect("every line is good").config;
    assert_eq!(config.network.port, 7000);
    assert!(config.cluster.enabled && config.general.daemonize);
    assert_eq!(config.cluster.node_timeout, 5000);
    assert_eq!(config.general.requirepass.reveal(), Some(b"pa ss".as_slice()));
    assert_eq!(config.replication.masterauth, config.general.requirepass);
    assert_eq!(config.memory.maxmemory.explicit(), 100 << 20);
    assert_eq!(config.network.bind.0, ["127.0.0.1", "-::1"]);
    assert_eq!(config.general.databases, 1, "a cluster has one database");
}

#[test]
fn an_error_names_file_and_line() {
    for (text, line_number, reason) in [
        ("port 7000\nnonsense 1", 2, "Bad directive or wrong number of arguments"),
        ("port", 1, "wrong number of arguments"),
        ("port 1 2", 1, "wrong number of arguments"),
        ("port x", 1, "argument couldn't be parsed into an integer"),
        ("port 70000", 1, "argument must be between 0 and 65535 inclusive"),
        ("\n\nport \"70", 3, "Unbalanced quotes in configuration line"),
        ("appendonly maybe", 1, "argument must be 'yes' or 'no'"),
        ("maxmemory lots", 1, "argument must be a memory value"),
        ("include other.conf", 1, "no file other.conf"),
        ("save 60", 1, "Invalid save parameters"),
        ("sentinel monitor x", 1, "sentinel directive while not in sentinel mode"),
        ("appendfsync often", 1, "argument(s) must be one of the following: everysec, always, no"),
    ] {
        let error = read(text).expect_err(text);
        assert_eq!((error.line_number, error.reason.as_str()), (line_number, reason), "{text}");
        assert!(error.to_string().contains("'redis.conf', at line"), "{error}");
    }
}

#[test]
fn a_check_finds_every_line_that_is_wrong() {
    let text = "port x\njemalloc-bg-thread no\ninclude none.conf\nport 7\nappendonly maybe\n\
                    cluster-enabled yes\nreplicaof h 1\nlfu-log-factor 9\n";
    let source = Source::new("a.conf", text);
    let checked = check(Config::default(), [source], &mut no_include);
    let lines: Vec<usize> = checked.errors.iter().map(|error| error.line_number).collect();
    assert_eq!(lines, [1, 3, 5, 7]);
    assert_eq!(checked.config.network.port, 7, "good lines count");
    let [useless] = checked.ineffective().try_into().expect("one line has no effect");
    assert_eq!((useless.line_number, useless.line.as_str()), (2, "jemalloc-bg-thread no"));
    let error = checked.refused("port", "it is taken");
    assert_eq!((error.line_number, error.reason.as_str()), (4, "it is taken"));
    assert_eq!(checked.refused("dir", "it is gone").source_name, "the defaults");
}

#[test]
fn an_error_does_not_show_a_password() {
    let error = read("requirepass hunter2 extra").expect_err("two arguments");
    assert!(!error.to_string().contains("hunter2"), "{error}");
}

#[test]
fn a_check_does_not_show_a_secret_that_goes_on_in_the_next_line() {
    let text = "requirepass\nhunter2\nport x\n-----BEGIN PRIVATE KEY-----\nhunter3\n";
    let checked = check(Config::default(), [Source::new("a", text)], &mut no_include);
    let lines: Vec<&str> = checked.errors.iter().map(|error| error.line.as_str()).collect();
    let (password, key) = ("requirepass (redacted)", "-----BEGIN (redacted)");
    assert_eq!(lines, [password, "(redacted)", "port x", key, "(redacted)"]);
}

#[test]
fn a_comment_behind_a_value_is_named_for_every_directive() {
    for directive in directives().filter(|directive| directive.name != "cluster-seeds") {
        let value = crate::reference::line(directive, &Config::default());
        for comment in ["# note", "#note", "# don't change"] {
            let error = read(&format!("{value} {comment}")).expect_err(&value);
            assert!(error.reason.contains("A comment must stand"), "{error}");
        }
    }
    let loaded = read("requirepass #1").expect("a password");
    assert_eq!(loaded.config.general.requirepass.reveal(), Some(&b"#1"[..]));
    assert!(loaded.warnings[0].contains("no comment"), "{:?}", loaded.warnings);
}

#[test]
fn what_is_too_much_is_refused_in_few_words() {
    let long = read(&"a ".repeat(LINE_BYTES_MAX)).expect_err("too long").to_string();
    assert!(long.len() < 400 && long.ends_with("the limit of 4 MiB"), "{long}");
    let many = check(Config::default(), [Source::new("a", "a\n".repeat(999))], &mut no_include);
    assert_eq!(many.errors.len(), ERRORS_MAX + 1);
}

#[test]
fn an_include_may_start_at_dir() {
    let mut include = |path: &str| match path {
        "/data/*.conf" => Ok(vec![Source::new("b.conf", "port 2")]),
        _ => Ok(Vec::new()),
    };
    let source = Source::new("a.conf", "include *.conf\ndir /data\ninclude *.conf");
    let loaded = load(Config::default(), [source], &mut include).expect("good lines");
    assert_eq!(loaded.config.network.port, 2);
    assert_eq!(loaded.warnings, ["No file matches 'include *.conf'"]);
}

#[test]
fn save_lines_replace_the_default_and_add_up() {
    let shown = |text| {
        let rules = read(text).expect("good lines").config.persistence.save;
        String::from_utf8(rules.show()).expect("text")
    };
    assert_eq!(shown("port 1"), "3600 1 300 100 60 10000");
    assert_eq!(shown("save 60 1\nsave 300 2"), "60 1 300 2");
    assert_eq!(shown("save 60 1 300 2"), "60 1 300 2");
    assert_eq!(shown("save \"60 1 300 2\""), "60 1 300 2");
    assert_eq!(shown("save \"\""), "");
    assert_eq!(shown("save"), "");
    assert_eq!(shown("save 60 1\nsave \"\""), "");
}

#[test]
fn includes_are_read_where_they_stand() {
    let mut include = |path: &str| match path {
        "b.conf" => Ok(vec![Source::new("b.conf", "port 2\ntimeout 5")]),
        "none/*.conf" => Ok(Vec::new()),
        "self.conf" => Ok(vec![Source::new("self.conf", "include self.conf")]),
        other => Err(IncludeError(format!("can't open {other}"))),
    };
    let text = "port 1\ninclude b.conf\ninclude none/*.conf\ntimeout 7";
    let loaded = load(Config::default(), [Source::new("a.conf", text)], &mut include);
    let config = loaded.expect("good lines").config;
    assert_eq!((config.network.port, config.network.timeout), (2, 7));

    let source = Source::new("a.conf", "include self.conf");
    let error = load(Config::default(), [source], &mut include).expect_err("a cycle");
    assert_eq!(error.reason, "include nests deeper than 16");
    assert_eq!(error.source_name, "self.conf");
}

#[test]
fn settings_that_exclude_each_other() {
    let error = read("cluster-enabled yes\nreplicaof 10.0.0.1 6379").expect_err("not both");
    assert_eq!(error.reason, "replicaof directive not allowed in cluster mode");
    let config = read("hz 100000").expect("moved to the limit").config;
    assert_eq!(config.general.hz, 500);
    let config = read("io-threads 256").expect("as Valkey allows").config;
    assert_eq!(config.network.io_threads, IO_THREADS_MAX);
}

#[test]
fn lines_that_are_no_settings_are_kept() {
    let loaded = read(
        "port 1\nrename-command FLUSHALL \"\"\nuser default on nopass ~* &* +@all\n\
             list-max-ziplist-value 3\njemalloc-bg-thread no\n",
    )
    .expect("good lines");
    let config = &loaded.config;
    let [renamed] = config.renamed_commands.as_slice() else { panic!("one such line") };
    assert_eq!((renamed.from.as_slice(), renamed.to.as_slice()), (&b"FLUSHALL"[..], &b""[..]));
    let message = renamed.refused("no").to_string();
    assert!(message.contains("'redis.conf', at line 2\n>>> 'rename-command FLUSHALL"), "{message}");
    assert_eq!(config.users.len(), 1);
    assert_eq!(config.users[0][0], b"default");
    assert_eq!(
        loaded.warnings,
        ["'jemalloc-bg-thread' is accepted but has no effect: the allocator is not jemalloc"]
    );
}

#[test]
fn users_are_defined_once_and_in_one_place() {
    let config = read("user a on >p\nuser b\naclfile \"\"").expect("good lines").config;
    assert_eq!(config.users, [vec![b"a".to_vec(), b"on".into(), b">p".into()], vec![b"b".into()]]);
    let twice = read("user a on\nuser a off").expect_err("twice");
    assert!(twice.reason.starts_with("Duplicate user found."), "{twice}");
    assert!(!read("user a\nuser a >secret").expect_err("twice").to_string().contains("secret"));
    let both = read("user a on\naclfile users.acl").expect_err("both");
    assert!(both.reason.contains("not in both"), "{both}");
}

#[test]
fn saving_is_read_shown_and_written_back() {
    let loaded = read("save 900 1\nappendonly yes\n").expect("as the guides have it");
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
    let shown = loaded.config.get(&["save", "appendonly"]);
    let expected = [("save", &b"900 1"[..]), ("appendonly", b"yes")];
    assert_eq!(shown, expected.map(|(name, value)| (name.to_owned(), value.to_vec())));
    let rewritten = loaded.config.rewrite(b"save 900 1\nappendonly yes\n");
    assert_eq!(rewritten, b"save 900 1\nappendonly yes\n", "the file is the user's");
}

proptest! {
    #[test]
    fn any_text_is_harmless(text: Vec<u8>) {
        let _ = load(Config::default(), [Source::new("x", text)], &mut no_include);
    }

    #[test]
    fn any_value_is_harmless(at in 0usize..1000, value: Vec<u8>) {
        let all: Vec<_> = crate::directives().collect();
        let directive = all[at % all.len()];
        let mut config = Config::default();
        if directive.parse(&mut config, std::slice::from_ref(&value)).is_ok() {
            directive.show(&config);
        }
    }
}

#[test]
fn the_seed_lines_that_the_first_release_accepted_are_read() {
    for (rest, seeds, warnings) in [
        ("a:1 b:2 # note: it's \"new", "a:1 b:2", 0),
        ("a:1\t#b:2", "a:1", 0),
        ("\"a:1 # b:2\"", "a:1", 0),
        ("# none yet", "", 0),
        ("a:1 ${MORE}", "a:1", 1),
    ] {
        let loaded = read(&format!("cluster-seeds {rest}")).expect(rest);
        assert_eq!(loaded.config.cluster.seeds.show(), seeds.as_bytes(), "{rest}");
        assert_eq!(loaded.warnings.len(), warnings, "{rest}");
    }
    assert!(read("cluster-seeds a:port # note").is_err());
    let text = "cluster-seeds a:1 # it's kept\n";
    assert_eq!(read(text).unwrap().config.rewrite(text.as_bytes()), text.as_bytes());
}

#[test]
fn the_arguments_of_time_series_and_cuckoo_filters_set_directives() {
    let text = "loadmodule redisbloom.so CF_MAX_EXPANSIONS 9\n\
        loadmodule /m/redistimeseries.so RETENTION_POLICY 20 compaction_policy max:1M:1d \
        DUPLICATE_POLICY LAST CHUNK_TYPE UNCOMPRESSED IGNORE_MAX_VAL_DIFF 0.5 CHUNK_SIZE_BYTES 50";
    let loaded = read(text).unwrap();
    for (name, value) in [
        ("cf-max-expansions", "9"),
        ("ts-retention-policy", "20"),
        ("ts-compaction-policy", "max:1M:1d"),
        ("ts-duplicate-policy", "last"),
        ("ts-encoding", "uncompressed"),
        ("ts-ignore-max-val-diff", "0.500000"),
        ("ts-chunk-size-bytes", "4096"),
    ] {
        assert_eq!(loaded.config.get(&[name])[0].1, value.as_bytes(), "{name}");
    }
    assert_eq!(loaded.warnings.len(), 1);
}

#[test]
fn the_arguments_and_directives_of_search_give_defaults() {
    for (text, expected, warnings) in [
        ("loadmodule /m/redisearch.so DEFAULT_DIALECT 2", "DEFAULT_DIALECT 2", 0),
        ("loadmodule redisearch.so NOGC minprefix 1 WORKERS 4", "MINPREFIX 1", 2),
        ("loadmodule module-oss.so MAXSEARCHRESULTS -1", "MAXSEARCHRESULTS -1", 0),
        ("search-timeout 7\nloadmodule redisearch.so TIMEOUT 9", "TIMEOUT 7", 1),
        ("search-default-scorer tfidf\nsearch-workers 4", "DEFAULT_SCORER TFIDF", 1),
        ("search.reader-threads 4\nsearch-default-dialect 1", "", 1),
    ] {
        let loaded = read(text).expect(text);
        let options = loaded.config.search.options().into_iter();
        let options: String = options.map(|(name, value)| format!("{name} {value}")).collect();
        assert_eq!((options.as_str(), loaded.warnings.len()), (expected, warnings), "{text}");
    }
    assert!(read("search-default-dialect 5").is_err());
}

#[test]
fn the_arguments_of_redisbloom_set_directives() {
    for (text, rate, size, warnings) in [
        ("loadmodule /m/redisbloom.so ERROR_RATE 0.004 initial_size 400", "0.004", 400, 0),
        ("loadmodule redisbloom.so BUCKETS 9 INITIAL_SIZE 400", "0.01", 400, 1),
        ("loadmodule redisbloom.so ERROR_RATE 7 INITIAL_SIZE", "0.01", 100, 2),
        ("bf-initial-size 5\nloadmodule redisbloom.so INITIAL_SIZE 400", "0.01", 5, 1),
        ("loadmodule rejson.so INITIAL_SIZE 400", "0.01", 100, 1),
    ] {
        let loaded = read(text).expect(text);
        let data = &loaded.config.data;
        assert_eq!((data.bf_error_rate.as_str(), data.bf_initial_size), (rate, size), "{text}");
        assert_eq!(loaded.warnings.len(), warnings, "{text}");

        // A change back to the default survives CONFIG REWRITE.
        let mut changed = loaded.config.clone();
        changed.data.bf_initial_size = 100;
        let rewritten = changed.rewrite_over(text.as_bytes(), &loaded.config);
        assert_eq!(read(str::from_utf8(&rewritten).unwrap()).unwrap().config.data, changed.data);
    }
}
