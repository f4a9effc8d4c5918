//! The table of the types beyond the six core ones. Each has a small value, and one that is large
//! enough to be copied by snapshots and to move in parts.

use tessera_testkit::{Reply, Wire};

/// The values of one type.
pub(crate) struct Sample {
    /// The key of the small value.
    pub(crate) key: &'static str,
    /// The answer to TYPE.
    pub(crate) type_name: &'static str,
    pub(crate) category: &'static str,
    /// Lua code that gives `key` a value of the size `n`. `pad` is a long text.
    fill: &'static str,
    /// The size of a value of 1 to 4 MiB.
    large: usize,
    /// A command that changes `KEY` in a way of its own for each `ROUND`.
    change: &'static str,
    /// The notification of that command. Redis sends none for some types.
    pub(crate) event: Option<&'static str>,
    /// A cell of the dashboard's table of the small value.
    pub(crate) cell: &'static str,
}

const SMALL: usize = 3;

pub(crate) const SAMPLES: [Sample; 10] = [
    Sample {
        key: "filter",
        type_name: "MBbloom--",
        category: "bloom",
        fill: "call('BF.INSERT', key, 'CAPACITY', n, 'ITEMS', 'a', 'b', 'c', 'd')",
        large: 1_000_000,
        change: "BF.ADD KEY ROUND",
        event: Some("bloom.add"),
        cell: "Capacity",
    },
    Sample {
        key: "document",
        type_name: "ReJSON-RL",
        category: "json",
        fill: r#"call('JSON.SET', key, '$', '{"z":[1.5,"é",null],"a":18446744073709551615}')
            for i = 1, n do call('JSON.SET', key, '$.m' .. i, cjson.encode(i .. pad)) end"#,
        large: 1200,
        change: "JSON.ARRAPPEND KEY $.z ROUND",
        event: Some("json.arrappend"),
        cell: "18446744073709551615",
    },
    Sample {
        key: "array",
        type_name: "array",
        category: "array",
        fill: "for i = 1, n do call('ARSET', key, i * i, i, i .. pad) end",
        large: 1200,
        change: "ARINSERT KEY ROUND",
        event: Some("arinsert"),
        cell: "3xxx",
    },
    Sample {
        key: "vectors",
        type_name: "vectorset",
        category: "vectorset",
        fill: "for i = 1, n do
                local attributes = cjson.encode({n = i, pad = pad:rep(3)})
                call('VADD', key, 'VALUES', 3, math.sin(i), math.cos(i), i % 7, 'element' .. i,
                    'SETATTR', attributes)
            end",
        large: 400,
        change: "VADD KEY VALUES 3 ROUND -1 2 element2",
        event: None,
        cell: "element3",
    },
    Sample {
        key: "series",
        type_name: "TSDB-TYPE",
        category: "timeseries",
        fill: "call('TS.CREATE', key, 'ENCODING', 'UNCOMPRESSED', 'LABELS', 'room', 'hall')
            local words = {}
            for i = 1, n do
                words[#words + 1], words[#words + 2], words[#words + 3] = key, i, i + 0.25
                if #words == 3000 or i == n then call('TS.MADD', unpack(words)) words = {} end
            end",
        large: 70_000,
        change: "TS.ADD KEY * ROUND ON_DUPLICATE SUM",
        event: Some("ts.add"),
        cell: "2.25",
    },
    Sample {
        key: "cuckoo",
        type_name: "MBbloomCF",
        category: "cuckoo",
        fill: "call('CF.INSERT', key, 'CAPACITY', n + 1, 'ITEMS', 'a', 'b', 'c', 'd', 'e')",
        large: 2_000_000,
        change: "CF.ADD KEY ROUND",
        event: None,
        cell: "Number of buckets",
    },
    Sample {
        key: "counts",
        type_name: "CMSk-TYPE",
        category: "cms",
        fill: "call('CMS.INITBYDIM', key, n, 3) call('CMS.INCRBY', key, 'a', 5, 'b', 7)",
        large: 100_000,
        change: "CMS.INCRBY KEY ROUND 2",
        event: None,
        cell: "width",
    },
    Sample {
        key: "top",
        type_name: "TopK-TYPE",
        category: "topk",
        fill: "call('TOPK.RESERVE', key, 3, n, 3, 0.9)
            for i = 1, 50 do call('TOPK.ADD', key, 'frequent', 'rare' .. i) end",
        large: 50_000,
        change: "TOPK.INCRBY KEY ROUND 30",
        event: None,
        cell: "frequent",
    },
    Sample {
        key: "digest",
        type_name: "TDIS-TYPE",
        category: "tdigest",
        fill: "call('TDIGEST.CREATE', key, 'COMPRESSION', math.ceil(n / 5))
            local values = {}
            for i = 1, n do
                values[#values + 1] = i
                if #values == 1000 or i == n then
                    call('TDIGEST.ADD', key, unpack(values))
                    values = {}
                end
            end",
        large: 70_000,
        change: "TDIGEST.ADD KEY ROUND",
        event: None,
        cell: "Compression",
    },
    Sample {
        key: "suggestions",
        type_name: "trietype0",
        category: "search",
        fill: "for i = 1, n do call('FT.SUGADD', key, 'word' .. i, i, 'PAYLOAD', pad) end",
        large: 1200,
        change: "FT.SUGADD KEY wordROUND 1 INCR",
        event: None,
        cell: "word3",
    },
];

impl Sample {
    /// The keys of the small and of the large value, behind a prefix.
    pub(crate) fn keys(&self, prefix: &str) -> [String; 2] {
        ["", "large-"].map(|size| format!("{prefix}{size}{}", self.key))
    }

    /// Makes a small value.
    pub(crate) fn fill(&self, wire: &mut Wire, key: &str) {
        assert_eq!(self.try_fill(wire, key), Reply::Null, "{key}");
    }

    /// The same, with the reply: null, or an error.
    pub(crate) fn try_fill(&self, wire: &mut Wire, key: &str) -> Reply {
        self.fill_to(wire, key, SMALL)
    }

    fn fill_to(&self, wire: &mut Wire, key: &str, size: usize) -> Reply {
        let locals = format!("call, key, n, pad = redis.call, KEYS[1], {size}, ('x'):rep(1000)");
        let script = format!("local {locals} {}", self.fill);
        wire.ask(&["EVAL", &script, "1", key])
    }

    /// The command that changes a value.
    pub(crate) fn change(&self, key: &str, round: u32) -> String {
        self.change.replace("KEY", key).replace("ROUND", &round.to_string())
    }
}

/// The keys of all values, behind a prefix.
pub(crate) fn keys(prefix: &str) -> Vec<String> {
    SAMPLES.iter().flat_map(|sample| sample.keys(prefix)).collect()
}

/// Makes all values. The small ones get an expiry.
pub(crate) fn fill(wire: &mut Wire, prefix: &str) {
    for sample in &SAMPLES {
        let [small, large] = sample.keys(prefix);
        sample.fill(wire, &small);
        assert_eq!(sample.fill_to(wire, &large, sample.large), Reply::Null, "{large}");
        assert_eq!(wire.say(&format!("PEXPIREAT {small} 4102444800000")).integer(), 1);
    }
}

/// The commands that change each value, in a way of its own for each `round`.
pub(crate) fn changes(prefix: &str, round: u32) -> Vec<String> {
    let of_sample = |sample: &Sample| sample.keys(prefix).map(|key| sample.change(&key, round));
    SAMPLES.iter().flat_map(of_sample).collect()
}

/// Runs those commands.
pub(crate) fn change(wire: &mut Wire, prefix: &str, round: u32) {
    for line in changes(prefix, round) {
        let reply = wire.say(&line);
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

/// The digests of the values, which must be there. The server needs DEBUG.
#[track_caller]
pub(crate) fn digests(wire: &mut Wire, prefix: &str) -> Vec<String> {
    let digest = |key: String| {
        let digest = wire.say(&format!("DEBUG DIGEST-VALUE {key}")).array()[0].text();
        assert!(digest.contains(|digit| digit != '0'), "{key} is missing");
        format!("{} {digest}", &key[prefix.len()..])
    };
    keys(prefix).into_iter().map(digest).collect()
}
