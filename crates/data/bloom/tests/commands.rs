//! The commands on the test host, which also replicates each write and rolls it back.

use tessera_bloom::Filter;
use tessera_datatype::test_host::TestHost;
use tessera_datatype::{Dialect, Type};

fn host() -> TestHost {
    TestHost::new(&[Type::of::<Filter>()])
}

#[test]
fn additions_are_rolled_back_without_a_copy() {
    // The first filter grows by layers, and the second has several blocks.
    for reserve in ["BF.RESERVE k 0.001 2", "BF.RESERVE k 0.001 100000"] {
        let mut host = host();
        assert_eq!(host.line(reserve), "+OK\r\n");
        assert_eq!(host.line("BF.ADD k a"), ":1\r\n");
        assert_eq!(host.line("BF.MADD k a b c d"), "*4\r\n:0\r\n:1\r\n:1\r\n:1\r\n");
        assert_eq!(host.line("BF.MEXISTS k d z"), "*2\r\n:1\r\n:0\r\n");
        assert_eq!(host.line("BF.CARD k"), ":4\r\n");
        assert_eq!(host.copied_changes, 0);
        assert_eq!(host.line("BF.LOADCHUNK k 3 ab"), "+OK\r\n");
        assert_eq!(host.copied_changes, 1);
    }
}

#[test]
fn replicas_get_the_parameters_of_a_new_filter() {
    let mut host = host();
    host.context.config.data.bf_initial_size = 7;
    assert_eq!(host.line("BF.ADD k a"), ":1\r\n");
    assert_eq!(host.context.events, ["bloom.reserve k", "bloom.add k"]);
    let sent = host.context.propagated.concat().join(&b' ');
    assert_eq!(sent, b"BF.INSERT k CAPACITY 7 ERROR 1e-2 EXPANSION 2 ITEMS a");
}

#[test]
fn a_full_filter_takes_items_only_from_valkey() {
    let mut host = TestHost::unchecked(&[Type::of::<Filter>()]);
    host.line("BF.INSERT k CAPACITY 1 NONSCALING ITEMS a");
    assert_eq!(host.line("BF.ADD k b"), "-ERR non scaling filter is full\r\n");
    host.context.is_replayed = true;
    for (dialect, reply) in [(Dialect::Redis, ":0\r\n"), (Dialect::Valkey, ":1\r\n")] {
        host.context.dialect = Some(dialect);
        assert_eq!(host.line("BF.ADD k b"), reply);
        assert_eq!(host.line("BF.EXISTS k b"), reply);
    }
}
