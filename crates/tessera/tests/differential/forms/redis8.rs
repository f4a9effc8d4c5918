//! Forms that only Redis 8 is asked.

const STRINGS: &[&str] = &[
    "DIGEST %k",
    "DELEX %k",
    "DELEX %k IFEQ %v",
    "DELEX %k IFNE %v",
    "DELEX %k IFDEQ 9555E8555C62DCFD",
    "DELEX %k IFDNE 9555e8555c62dcfd",
    "SET %k hello",
    "SET %k hello IFNE %v",
    "SET %k %v IFNE hello GET KEEPTTL",
    "SET %k %v IFDEQ 9555e8555c62dcfd GET",
    "SET %k %v IFDNE 9555e8555c62dcfd EX %e",
    "INCREX %k",
    "INCREX %k BYINT %n",
    "INCREX %k BYINT %n LBOUND %n",
    "INCREX %k BYINT %n UBOUND %n SATURATE",
    "INCREX %k BYINT %n LBOUND %n UBOUND %n SATURATE EX %e",
    "INCREX %k UBOUND 100 PX %E ENX",
    "INCREX %k PERSIST",
    "INCREX %k PXAT 1",
    "INCREX %k BYFLOAT %f",
    "INCREX %k BYFLOAT %f LBOUND %f",
    "INCREX %k BYFLOAT %f LBOUND %f UBOUND %f SATURATE",
    "TTL %k",
];

const BITMAPS: &[&str] = &[
    "BITOP DIFF %k %k %k %k",
    "BITOP DIFF1 %k %k %k",
    "BITOP ANDOR %k %k %k %k",
    "BITOP ONE %k %k %k %k",
    "BITOP ONE %k %k",
    "BITOP DIFF %k %k",
    "SETRANGE %k 20000 %v",
];

const HASHES: &[&str] = &[
    "HSETEX %k FIELDS 2 a 1 b 2 EX %e",
    "HSETEX %k FXX FIELDS 1 a %v KEEPTTL",
    "HGETEX %k FIELDS 2 a c PX %E",
    "HGETEX %k FIELDS 1 b PERSIST",
    "HEXPIRE %k %e FIELDS 2 a b NX",
    "HPEXPIRE %k %E FIELDS 2 a c GT",
    "HTTL %k FIELDS 3 a b c",
];

const SORTED_SETS: &[&str] = &[
    "ZUNION 2 %k %k AGGREGATE COUNT WITHSCORES",
    "ZINTER 2 %k %k WEIGHTS %u %u AGGREGATE COUNT WITHSCORES",
    "ZUNIONSTORE %k 3 %k %k %K WEIGHTS 2 3 %u AGGREGATE COUNT",
    "ZINTERSTORE %k 2 %k %k AGGREGATE COUNT",
];

const STREAMS: &[&str] = &[
    "XADD %k %X a 1",
    "XADD %k %X a 2",
    "XGROUP CREATE %k g 0 MKSTREAM",
    "XREADGROUP GROUP g alice STREAMS %k >",
    "XACK %k g %x %x %x %x",
    "XADD %k ACKED MAXLEN %c %X a 1",
    "XADD %k DELREF MAXLEN ~ %c %X a 1",
    "XADD %k KEEPREF MINID ~ %x %X a 1",
    "XADD %k IDMP p %v * a 1",
    "XADD %k IDMPAUTO %v * a 1",
    "XTRIM %k MAXLEN %c ACKED",
    "XTRIM %k ACKED MINID %x",
    "XTRIM %k DELREF MAXLEN ~ %c LIMIT %c",
    "XTRIM %k MINID %x DELREF",
    "XDELEX %k IDS 2 %x %x",
    "XDELEX %k ACKED IDS 3 %x %x %x",
    "XDELEX %k IDS 2 %x %x DELREF",
    "XACKDEL %k g IDS 2 %x %x",
    "XACKDEL %k g ACKED IDS 3 %x %x %x",
    "XACKDEL %k g DELREF IDS 2 %x %x",
    "XNACK %k g FAIL IDS 2 %x %x",
    "XNACK %k g SILENT IDS 3 %x %x %x FORCE",
    "XNACK %k g FATAL IDS 1 %x",
    "XNACK %k g FAIL IDS 2 %x %x RETRYCOUNT %n FORCE",
    "XREADGROUP GROUP g bob CLAIM 999999999999 STREAMS %k >",
    "XREADGROUP GROUP g bob COUNT 2 NOACK CLAIM 999999999999 STREAMS %k >",
    "XREADGROUP GROUP g alice CLAIM 999999999999 STREAMS %k 0",
    "XCFGSET %k IDMP-DURATION %n IDMP-MAXSIZE %n",
    "XIDMPRECORD %k p %v 999-0",
];

/// The forms of a family.
pub(crate) fn of(family: &str) -> &'static [&'static str] {
    match family {
        "string" => STRINGS,
        "bitmap" => BITMAPS,
        "hash" => HASHES,
        "sorted-set" => SORTED_SETS,
        "stream" => STREAMS,
        _ => &[],
    }
}
