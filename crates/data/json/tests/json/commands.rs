//! The commands on the test host, which also replicates each write and rolls it back.

use tessera_datatype::test_host::TestHost;
use tessera_datatype::{Dialect, Type};
use tessera_json::Document;

fn host_with(document: &str) -> TestHost {
    let mut host = TestHost::new(&[Type::of::<Document>()]);
    assert_eq!(host.line(&format!("JSON.SET k $ {document}")), "+OK\r\n");
    host
}

#[test]
fn small_writes_to_a_large_document_are_rolled_back_without_a_copy() {
    let list = (0..2000).map(|it| it.to_string()).collect::<Vec<_>>().join(",");
    let mut host = host_with(&format!(r#"{{"list":[{list}],"on":true,"text":"a","o":{{"x":1}}}}"#));
    for (command, reply) in [
        ("JSON.SET k .list[7] null", "+OK"),
        ("JSON.SET k .new 1 NX", "+OK"),
        ("JSON.NUMINCRBY k .new 2", "$1\r\n3"),
        ("JSON.TOGGLE k .on", "$5\r\nfalse"),
        ("JSON.STRAPPEND k .text \"b\"", ":2"),
        ("JSON.ARRAPPEND k .list 1 2", ":2002"),
        ("JSON.ARRINSERT k .list 5 []", ":2003"),
        ("JSON.ARRPOP k .list 1", "$1\r\n1"),
        ("JSON.DEL k .list[0]", ":1"),
        ("JSON.MERGE k .o {\"y\":2}", "+OK"),
        ("JSON.CLEAR k .o", ":1"),
    ] {
        assert_eq!(host.line(command), format!("{reply}\r\n"), "{command}");
        assert_eq!(host.copied_changes, 0, "{command}");
    }
    assert_eq!(host.line("JSON.SET k $.list[0:3] 0"), "+OK\r\n");
    assert_eq!(host.copied_changes, 1, "several changes have no inverse");
    host.check_values();
}

#[test]
fn replies_tell_missing_keys_from_missing_paths() {
    let mut host = host_with(r#"{"a":1}"#);
    for (command, reply) in [
        ("JSON.SET k $ 1 NX", "$-1"),
        ("JSON.SET other $ 1 XX", "$-1"),
        ("JSON.SET other $.a 1", "-ERR new objects must be created at the root"),
        ("JSON.MSET k $.a 2 other $ {} other $.b 3", "+OK"),
        ("JSON.MGET k other none .a", "*3\r\n$1\r\n2\r\n$-1\r\n$-1"),
        ("JSON.GET none", "$-1"),
        ("JSON.GET k .b", "-ERR Path does not exist"),
        ("JSON.DEL k .b", ":0"),
        ("JSON.DEBUG MEMORY none", ":0"),
    ] {
        assert_eq!(host.line(command), format!("{reply}\r\n"), "{command}");
    }
}

#[test]
fn an_emptied_document_is_deleted_unless_its_primary_keeps_it() {
    for (dialect, sent, keys) in
        [(None, "JSON.DEL k $", 0), (Some(Dialect::Valkey), "JSON.CLEAR k $", 1)]
    {
        let mut host = host_with(r#"{"a":1}"#);
        host.context.dialect = dialect;
        assert_eq!(host.line("JSON.DEL k $.a"), ":1\r\n");
        assert_eq!(host.context.events, ["json.del k"]);
        assert_eq!(host.context.propagated.concat().join(&b' '), sent.as_bytes());
        assert_eq!(host.keys.len(), keys);
    }
}
