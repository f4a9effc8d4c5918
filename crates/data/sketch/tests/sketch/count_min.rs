//! The CMS commands.

use crate::{Random, TYPES, check, items_of, numbers, propagated, series};
use proptest::prelude::*;
use tessera_datatype::test_host::TestHost;

#[test]
fn items_are_counted() {
    check(
        &mut TestHost::new(TYPES),
        "CMS.INITBYDIM k 100 3 => +OK
         CMS.INCRBY k a 5 b 0 a 2 => *3 :5 :0 :7
         CMS.QUERY k a c => *2 :7 :0
         CMS.INFO k => *6 +width :100 +depth :3 +count :7
         CMS.INCRBY k a 4294967287 a 1 a 1 b 9999999999 => *4 :4294967294 :4294967295 \
           -CMS: INCRBY overflow -CMS: INCRBY overflow
         CMS.QUERY k a b => *2 :4294967295 :0",
    );
}

#[test]
fn replicas_get_the_dimensions() {
    let mut host = TestHost::new(TYPES);
    check(&mut host, "CMS.INITBYPROB k 0.001 0.01 => +OK");
    assert_eq!(propagated(&host), ["CMS.INITBYDIM k 2000 7"]);
}

#[test]
fn invalid_commands_are_refused() {
    let mut host = TestHost::new(TYPES);
    host.context.growth_limit = Some(1 << 20);
    check(
        &mut host,
        "CMS.INITBYDIM k 0 1 => -CMS: invalid width
         CMS.INITBYDIM k 1 x => -CMS: invalid depth
         CMS.INITBYDIM k 9999999999 9999999999 => -CMS: invalid init arguments
         CMS.INITBYDIM k 999999999 999 => -CMS: Insufficient memory to create the key
         CMS.INITBYDIM k 1 65537 => -CMS: Insufficient memory to create the key
         CMS.INITBYDIM k 999999 9 => -OOM
         CMS.INITBYPROB k 1 0.1 => -CMS: invalid overestimation value
         CMS.INITBYPROB k 0.1 0 => -CMS: invalid prob value
         CMS.INITBYPROB k 0.1 0.9999999999 => -CMS: invalid init arguments
         CMS.INCRBY k a x => -CMS: key does not exist
         CMS.INITBYDIM k 9 2 => +OK
         CMS.INITBYDIM k 9 2 => -CMS: key already exists
         CMS.INCRBY k a 1 b x => -CMS: Cannot parse number
         CMS.INCRBY k a 1 b -9223372036854775808 => -CMS: invalid increment
         CMS.INITBYDIM new 9 2 CELL_SIZE 3 => -CMS: CELL_SIZE must be 1, 2, 4 or 8
         CMS.INITBYDIM new 9 2 SIZE 2 => -CMS: unknown argument
         CMS.INCRBY k a 1 b => -ERR wrong number of arguments for 'cms.incrby' command
         CF.ADD other a => :1
         CMS.INITBYDIM other 1 1 => -CMS: key already exists
         CMS.QUERY other a => WRONGTYPE",
    );
}

#[test]
fn a_merge_overwrites_its_destination_or_changes_nothing() {
    check(
        &mut TestHost::new(TYPES),
        "CMS.INITBYDIM k 5000 3 => +OK
         CMS.INITBYDIM s 5000 3 => +OK
         CMS.INITBYDIM small 50 3 => +OK
         CMS.INCRBY k a 10 b 1 => *2 :10 :1
         CMS.INCRBY s a 3 => *1 :3
         CMS.MERGE k 2 s k WEIGHTS -2 3 => +OK
         CMS.QUERY k a b => *2 :24 :3
         CMS.MERGE k 2 k s WEIGHTS 1 -9 => -CMS: MERGE overflow
         CMS.MERGE k 1 s WEIGHTS 2000000000 => -CMS: MERGE overflow
         CMS.MERGE k 1 small => -CMS: width/depth is not equal
         CMS.MERGE k 1 none => -CMS: key does not exist
         CMS.MERGE none 1 k => -CMS: key does not exist
         CMS.MERGE k x s => -CMS: invalid numkeys
         CMS.MERGE k 0 s => -CMS: Number of keys must be positive
         CMS.MERGE k 2 s => -CMS: wrong number of keys
         CMS.MERGE k 1 s WEIGHTS => -CMS: wrong number of keys/weights
         CMS.MERGE k 1 s WEIGHTS x => -CMS: invalid weight value
         CMS.MERGE k 1 s => +OK
         CMS.QUERY k a b => *2 :3 :0
         CMS.INFO k => *6 +width :5000 +depth :3 +count :3",
    );
}

#[test]
fn estimates_are_never_low_and_rarely_beyond_the_error() {
    let mut host = TestHost::unchecked(TYPES);
    host.line("CMS.INITBYPROB k 0.002 0.01");
    let mut random = Random(1);
    let mut model = vec![0.0; 5000];
    for _ in 0..30_000 {
        let item = random.zipf(model.len());
        model[item] += 1.0;
        host.line(&format!("CMS.INCRBY k i{item} 1"));
    }
    let estimates = numbers(&mut host, &format!("CMS.QUERY k {}", series("i", 0..5000)));
    let errors: Vec<_> = estimates.iter().zip(&model).map(|(high, count)| high - count).collect();
    assert!(errors.iter().all(|error| *error >= 0.0));
    assert!(errors.iter().filter(|error| **error > 0.002 * 30_000.0).count() <= 50);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_merge_equals_one_sketch_of_all_items(
        width in prop::sample::select(vec![1, 7, 3000]),
        steps in prop::collection::vec((0..2_usize, 0..50, 0..1000), 0..40),
    ) {
        let mut whole = TestHost::unchecked(TYPES);
        let mut split = TestHost::unchecked(TYPES);
        whole.line(&format!("CMS.INITBYDIM k {width} 3"));
        split.line(&format!("CMS.INITBYDIM k {width} 3"));
        split.line(&format!("CMS.INITBYDIM thrice {width} 3"));
        for (side, item, count) in steps {
            whole.line(&format!("CMS.INCRBY k {item} {}", count * [1, 3][side]));
            split.line(&format!("CMS.INCRBY {} {item} {count}", ["k", "thrice"][side]));
        }
        split.line("CMS.MERGE k 2 k thrice WEIGHTS 1 3");
        prop_assert!(items_of(&whole) == items_of(&split));
    }
}

/// These are the rules of Redis 8.12.
#[test]
fn an_increment_that_leaves_the_range_of_a_counter_changes_nothing() {
    for (cell, max) in [(1, 255), (2, 65_535), (4, u32::MAX.into()), (8, i64::MAX)] {
        let mut host = TestHost::new(TYPES);
        check(&mut host, &format!("CMS.INITBYDIM k 2 9 CELL_SIZE {cell} => +OK"));
        check(&mut host, &format!("CMS.INCRBY k a {max} => *1 :{max}"));
        let before = crate::items_of(&host);
        // Each item shares some of its counters with `a`, and fails in another row.
        for item in 0..20 {
            let errors = "*2 -CMS: INCRBY overflow -CMS: INCRBY underflow";
            check(&mut host, &format!("CMS.INCRBY k {item} 1 {item} -1 => {errors}"));
            assert!(propagated(&host).is_empty() && crate::items_of(&host) == before);
        }
        let less = max - 2;
        check(&mut host, &format!("CMS.INCRBY k a 1 a -2 => *2 -CMS: INCRBY overflow :{less}"));
        assert_eq!(propagated(&host), ["CMS.INCRBY k a -2"]);
        check(&mut host, "CMS.MERGE k 2 k k => -CMS: MERGE overflow");
        check(&mut host, &format!("CMS.MERGE k 1 k => +OK \n CMS.QUERY k a => *1 :{less}"));
    }
}

#[test]
fn the_size_of_a_cell_is_propagated_reported_and_compared() {
    let mut host = TestHost::new(TYPES);
    check(&mut host, "CMS.INITBYPROB k 0.5 0.5 CELL_SIZE 2 => +OK");
    assert_eq!(propagated(&host), ["CMS.INITBYDIM k 4 1 CELL_SIZE 2"]);
    check(
        &mut host,
        "CMS.INFO k => *8 +width :4 +depth :1 +count :0 +cell_size :2
         CMS.INITBYDIM usual 4 1 => +OK
         CMS.MERGE k 1 usual => -CMS: cell size is not equal",
    );
}

#[test]
fn version_1_is_loaded_and_written_only_for_other_cells_than_the_usual() {
    use tessera_datatype::{DataType as _, Item, Items, module_of};
    let load = |cell: u64, table: &[u8]| {
        let numbers = [1, 1, 7, cell].map(Item::Unsigned);
        let items = numbers.into_iter().chain([Item::Text(table.to_vec().into())]);
        tessera_sketch::CountMin::load(1, &mut items.collect::<Items>())
    };
    for (cell, version) in [(1, 1), (2, 1), (4, 0), (8, 1)] {
        let sketch = load(cell, &7_u64.to_le_bytes()[..cell as usize]).unwrap();
        assert_eq!(sketch.id().version(), version);
        let mut host = TestHost::new(TYPES);
        host.keys.insert(b"k".to_vec(), module_of(sketch));
        check(&mut host, "CMS.INCRBY k any -2 => *1 :5");
    }
    assert!(load(3, &[7, 0, 0]).is_err() && load(2, &[7]).is_err() && load(0, &[]).is_err());
}
