#!/usr/bin/env python3
"""Has a released program write the files that the tests in this directory load.

Usage: write.py PROGRAM FORMAT DIRECTORY [moves]. README.md describes the files.
"""

import json
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

# `RECORDED_PORT` in fixture.rs.
PORT = 20100
# 1 January 2200, in Unix milliseconds.
FUTURE = 7258118400000
# A key of each of three shards.
KEYS = ["b", "c", "a"]
# The slot of the key "b".
SLOT = 3300
# Too long for a compact encoding, and compressible.
LONG = "long" * 20
LIBRARY = "#!lua name=library\nredis.register_function('greet', function() return 'hello' end)"
ALWAYS = "--appendonly yes --appendfsync always"
STREAM = [
    "XRANGE @ - +",
    "XINFO GROUPS @",
    "XPENDING @ group",
    "XADD @ 4-1 id too-small",
]

# The first format, the key, the commands that write it, and the commands that read all of it.
VALUES = [
    (2, "string", ["SET @ 'two words'"], ["GET @"]),
    (2, "empty", ["SET @ ''"], ["GET @"]),
    (2, "binary", ["SET @ '\x00\xff\r\n'"], ["GET @"]),
    (2, "integer", ["SET @ -70000", "INCR @"], ["GET @"]),
    (2, "expiring", [f"SET @ {LONG} PXAT {FUTURE}"], ["GET @"]),
    (2, "deleted", ["SET @ 1", "DEL @"], []),
    (2, "atomic", ["MULTI", "SET @ 1", "INCRBYFLOAT @ 0.5", "EXEC"], ["GET @"]),
    (2, "bitmap", ["SETBIT @ 21 1"], ["GET @"]),
    (2, "hyperloglog", ["PFADD @ a b c"], ["PFCOUNT @"]),
    (2, "list", [f"RPUSH @ a 1 -300 {LONG}", f"PEXPIREAT @ {FUTURE + 1}"], ["LRANGE @ 0 -1"]),
    (2, "intset", ["SADD @ 1 -2 5000000000"], ["SORT_RO @"]),
    (2, "set", ["SADD @ a b 3"], ["SORT_RO @ ALPHA"]),
    (2, "large-set", [f"SADD @ a {LONG}"], ["SORT_RO @ ALPHA"]),
    (2, "hash", ["HSET @ a 1 b two"], ["HLEN @", "HMGET @ a b"]),
    (2, "large-hash", [f"HSET @ a 1 b {LONG}"], ["HLEN @", "HMGET @ a b"]),
    (
        2,
        "expiring-field",
        ["HSET @ a 1 b 2", f"HPEXPIREAT @ {FUTURE + 2} FIELDS 1 a"],
        ["HLEN @", "HMGET @ a b", "HPEXPIRETIME @ FIELDS 2 a b"],
    ),
    (2, "zset", ["ZADD @ 1.5 a -inf b 3 c"], ["ZRANGE @ 0 -1 WITHSCORES"]),
    (2, "large-zset", [f"ZADD @ 0.1 a inf {LONG}"], ["ZRANGE @ 0 -1 WITHSCORES"]),
    (2, "geo", ["GEOADD @ 2.35 48.85 Paris"], ["ZRANGE @ 0 -1 WITHSCORES"]),
    (
        2,
        "stream",
        [
            "XADD @ 1-1 a 1",
            "XADD @ 2-1 a 2 b 3",
            "XADD @ 3-1 a 4",
            "XADD @ 4-1 a 5",
            "XGROUP CREATE @ group 0",
            "XREADGROUP GROUP group alice COUNT 2 STREAMS @ >",
            "XACK @ group 1-1",
            "XGROUP CREATECONSUMER @ group bob",
            "XDEL @ 4-1",
        ],
        STREAM,
    ),
    (
        3,
        "json",
        [
            """JSON.SET @ $ '{"a":[1,-2.5,true,null],"b":{"c":"\\u00e9"}}'""",
            "JSON.ARRAPPEND @ $.a 7",
        ],
        ["JSON.GET @"],
    ),
    (
        3,
        "bloom",
        ["BF.RESERVE @ 0.001 2", "BF.MADD @ a b c d"],
        ["BF.MEXISTS @ a b c d e f", "BF.CARD @", "BF.INFO @ FILTERS", "BF.INFO @ CAPACITY"],
    ),
    (
        5,
        "vectors",
        [
            """VADD @ VALUES 3 1 0 0 a SETATTR '{"year":1999}'""",
            "VADD @ VALUES 3 0 1 0 b",
            "VADD @ VALUES 3 1 1 0 c",
            "VADD @ VALUES 3 0 0 1 d",
            "VREM @ d",
        ],
        ["VCARD @", "VEMB @ c RAW", "VSIM @ ELE a", "VSIM @ ELE b FILTER .year==1999"],
    ),
    (
        5,
        "reduced-vectors",
        [f"VADD @ REDUCE 2 VALUES 4 {it} NOQUANT" for it in ["1 2 3 4 a", "4 -3 2 1 b"]],
        ["VDIM @", "VEMB @ b RAW", "VSIM @ VALUES 4 1 2 3 4"],
    ),
    (5, "binary-vectors", ["VADD @ VALUES 3 1 -1 1 a BIN"], ["VEMB @ a"]),
    (
        5,
        "array",
        ["ARINSERT @ a 7 1.5", f"ARSET @ 5000000000 {LONG}", "ARDEL @ 1"],
        ["ARCOUNT @", "ARNEXT @", "ARSCAN @ 0 5000000000"],
    ),
    (
        5,
        "series",
        [
            "TS.CREATE @ RETENTION 9000 CHUNK_SIZE 48 DUPLICATE_POLICY sum LABELS name @",
            "TS.CREATE @:avg ENCODING UNCOMPRESSED",
            "TS.CREATE @:twa",
            "TS.CREATERULE @ @:avg AGGREGATION avg 20 5",
            "TS.CREATERULE @ @:twa AGGREGATION twa 20",
            "TS.MADD " + " ".join(f"@ {7 * step} {step}.1" for step in range(12)),
            "TS.ADD @ 7 2",
            "TS.INCRBY @ 3 TIMESTAMP 78",
            "TS.DEL @ 20 22",
        ],
        [
            "TS.RANGE @ - +",
            "TS.RANGE @:avg - + LATEST",
            "TS.RANGE @:twa - + LATEST",
            "TS.MGET WITHLABELS FILTER name=@",
        ],
    ),
    (
        5,
        "cuckoo",
        ["CF.RESERVE @ 4", "CF.INSERT @ ITEMS a a b c d e f g", "CF.DEL @ b"],
        ["CF.MEXISTS @ a b c d e f g h", "CF.COUNT @ a"],
    ),
    (
        5,
        "count-min",
        # These counters stop at their maximum.
        ["CMS.INITBYDIM @ 16 3", "CMS.INCRBY @ a 5 b 2 full 4294967290", "CMS.INCRBY @ full 9"],
        ["CMS.QUERY @ a b full absent", "CMS.INFO @"],
    ),
    (
        5,
        "top-k",
        ["TOPK.RESERVE @ 2 8 3 0.9", "TOPK.ADD @ a b a c", "TOPK.INCRBY @ d 9"],
        ["TOPK.LIST @ WITHCOUNT", "TOPK.COUNT @ a b c d"],
    ),
    (
        5,
        "t-digest",
        ["TDIGEST.CREATE @ COMPRESSION 10", "TDIGEST.ADD @ " + " ".join(map(str, range(90)))],
        ["TDIGEST.MIN @", "TDIGEST.MAX @", "TDIGEST.QUANTILE @ 0.1 0.5 0.9"],
    ),
]

# The commands that define and fill indexes, and those that query them. `%` stands for a prefix.
SEARCH_WRITES = [
    "FT.CONFIG SET MINPREFIX 3",
    (
        "FT.CREATE %hashes PREFIX 1 %doc: FILTER @n!=13 LANGUAGE german SCORE_FIELD rank "
        "STOPWORDS 1 alte SCHEMA t TEXT WEIGHT 2 g AS tags TAG SEPARATOR ; CASESENSITIVE "
        "INDEXMISSING n NUMERIC SORTABLE v VECTOR HNSW 8 TYPE UINT8 DIM 2 DISTANCE_METRIC L2 M 4"
    ),
    *[f"HSET %doc:{n} n {n} v {chr(97 + n)}{chr(65 + n * 7 % 20)}" for n in range(20)],
    "HSET %doc:1 t 'alte Katzen' g Red;green place 2.35,48.85 rank 0.5",
    "HSET %doc:2 t Katze g red",
    "FT.ALTER %hashes SCHEMA ADD place GEO",
    "FT.ALIASADD %alias %hashes",
    "FT.CREATE %documents ON JSON PREFIX 1 %json SCHEMA $.a[0] AS first NUMERIC",
    "FT.CREATE %dropped SCHEMA n NUMERIC",
    "FT.DROPINDEX %dropped",
]
SEARCH_READS = [
    "FT.CONFIG GET MINPREFIX",
    "FT.SEARCH %alias * LIMIT 0 0",
    "FT.SEARCH %hashes 'alte katze' NOCONTENT WITHSCORES SCORER DOCSCORE",
    "FT.SEARCH %hashes @tags:{Red} NOCONTENT",
    "FT.SEARCH %hashes ismissing(@tags) NOCONTENT SORTBY n DESC LIMIT 0 2 DIALECT 2",
    "FT.SEARCH %hashes '@place:[2 49 50 km]' NOCONTENT",
    "FT.SEARCH %hashes '*=>[KNN 3 @v $v AS d]' PARAMS 2 v fP SORTBY d RETURN 1 d DIALECT 2",
    "FT.SEARCH %documents '@first:[1 1]' NOCONTENT",
    "FT.SEARCH %dropped *",
]


class Client:
    """A RESP2 connection. Each character of a string stands for one byte."""

    def __init__(self, port):
        self.stream = socket.create_connection(("127.0.0.1", port), 60).makefile("rwb")

    def send(self, line):
        words = shlex.split(line)
        text = f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
        self.stream.write(text.encode("latin-1"))
        self.stream.flush()

    def read(self):
        line = self.stream.readline().decode("latin-1").rstrip()
        if not line:
            raise ConnectionError("the connection was closed")
        kind, rest = line[0], line[1:]
        if kind == "+":
            return rest
        if kind == "-":
            return {"error": rest.split()[0]}
        if kind == ":":
            return int(rest)
        if rest == "-1":
            return None
        if kind == "$":
            return self.stream.read(int(rest) + 2)[:-2].decode("latin-1")
        return [self.read() for _ in range(int(rest))]

    def ask(self, line):
        self.send(line)
        return self.read()


def run(port, *lines):
    """Runs commands that must succeed, and returns the last reply."""
    client = Client(port)
    for line in lines:
        reply = client.ask(line)
        assert not isinstance(reply, dict), (line, reply)
    return reply


def await_reply(port, line, wanted):
    deadline = time.monotonic() + 60
    while True:
        try:
            reply = str(Client(port).ask(line))
        except OSError as error:
            reply = str(error)
        if wanted in reply:
            return
        assert time.monotonic() < deadline, (port, line, wanted, reply)
        time.sleep(0.02)


def spawn(directory, arguments):
    (WORK / directory).mkdir(parents=True, exist_ok=True)
    words = [PROGRAM, *shlex.split(arguments)]
    process = subprocess.Popen(words, cwd=WORK / directory, stdout=subprocess.DEVNULL)
    RUNNING.append(process)
    return process


def server(directory, port, flags=""):
    process = spawn(directory, f"server --port {port} --bind 127.0.0.1 --save '' {flags}")
    await_reply(port, "PING", "NOAUTH" if "requirepass" in flags else "PONG")
    return process


def stop_all(how=signal.SIGTERM):
    while RUNNING:
        process = RUNNING.pop()
        process.send_signal(how)
        process.send_signal(signal.SIGCONT)
        process.wait()


def keep(source, name, without=("*.journal",)):
    """Copies a directory into the fixture, with placeholders for its path and the boot id."""
    ignore = shutil.ignore_patterns("*.log", "*.lock", *without)
    shutil.copytree(WORK / source, OUT / name, ignore=ignore)
    for path in (OUT / name).rglob("*.conf"):
        text = path.read_text().replace(str(WORK / source), "@DIR@")
        path.write_text(re.sub(r"(keptCopy \S+):\d+", r"\1:1", text))


def record(name, port, lines):
    """Saves commands with the replies that the release gives."""
    client = Client(port)
    pairs = [json.dumps([shlex.split(line), client.ask(line)]) + "\n" for line in lines]
    (OUT / f"{name}.jsonl").write_text("".join(pairs))


def fill(port, prefix):
    """Writes every kind of value, and returns the commands that read them."""
    reads = []
    for since, name, writes, readers in VALUES:
        if FORMAT >= since:
            key = prefix + name
            run(port, *[line.replace("@", key) for line in writes])
            reads += [line.replace("@", key) for line in ["TYPE @", "PEXPIRETIME @", *readers]]
    if FORMAT >= 5:
        run(port, *[line.replace("%", prefix) for line in SEARCH_WRITES])
        reads += [line.replace("%", prefix) for line in SEARCH_READS]
        # A query waits for the build. The graph is saved once its vectors are linked.
        run(port, f"FT.SEARCH {prefix}hashes *")
        await_reply(port, "INFO search", "search_unlinked_vectors:0")
    return reads


def load_library(port):
    run(port, f"FUNCTION LOAD {shlex.quote(LIBRARY)}")
    return ["FUNCTION LIST WITHCODE", "FCALL greet 0"]


def write_data():
    server("data", PORT, ALWAYS)
    reads = load_library(PORT) + fill(PORT, "base:")
    run(PORT, "SELECT 5", "SET base 1", "BGREWRITEAOF")
    await_reply(PORT, "INFO", "aof_rewrite_scheduled:0")
    await_reply(PORT, "INFO", "aof_rewrite_in_progress:0")
    reads += fill(PORT, "increment:")
    run(PORT, "SELECT 5", "SET increment 2", "SAVE")
    record("data", PORT, [*reads, "DBSIZE", "SELECT 5", "DBSIZE", "MGET base increment"])
    stop_all()
    if FORMAT >= 5:
        assert all(b"tessera-graph" in it.read_bytes() for it in WORK.glob("data/**/*.rdb"))
    keep("data", "data")


def write_acl():
    (WORK / "acl").mkdir()
    (WORK / "acl/users.acl").touch()
    server("acl", PORT, "--aclfile users.acl")
    run(
        PORT,
        "ACL SETUSER app on >first >second ~app:* %R~shared:* &news:* +@read +set +publish "
        "-keys +config|get '(%W~queue:* +lpush)'",
        "ACL SETUSER retired off >third +@all",
    )
    reads = [
        "ACL LIST",
        "AUTH retired third",
        "AUTH app wrong",
        "AUTH app first",
        "AUTH app second",
        "SET app:1 1",
        "GET shared:1",
        "SET shared:1 1",
        "KEYS *",
        "LPUSH queue:1 a",
        "LPUSH app:2 a",
        "PUBLISH news:1 a",
        "PUBLISH other a",
    ]
    if FORMAT >= 3:
        run(PORT, "ACL SETUSER tenant on >fourth ~* db=0,1 +select +@json")
        reads += ["AUTH tenant fourth", "SELECT 1", "SELECT 2", "JSON.GET a", "BF.CARD a"]
    run(PORT, "ACL SAVE")
    record("acl", PORT, reads)
    stop_all()
    keep("acl", "acl")


def await_cluster():
    for port in range(PORT, PORT + 6):
        await_reply(port, "CLUSTER INFO", "cluster_state:ok")
        if FORMAT >= 3:
            await_reply(port, "INFO", "sync_replicas:1")
    # Gossip spreads the last change meanwhile.
    time.sleep(10)


def write_cluster():
    durable = "--durable --no-dashboard" if FORMAT >= 3 else ""
    spawn(".", f"up --dir up --port {PORT} {durable}")
    await_cluster()
    # A failover leaves votes and new epochs in nodes.conf.
    run(PORT + 3, "CLUSTER FAILOVER")
    await_reply(PORT, "INFO", "master_link_status:up")
    await_cluster()
    primaries = [PORT + 3, PORT + 1, PORT + 2]
    if FORMAT >= 2:
        for port, key in zip(primaries, KEYS):
            run(port, f"SET {key} {key}-value")
            reads = [f"GET {key}", *load_library(port)]
            if key == "b":
                reads += fill(port, "{b}")
            record(f"shard-{key}", port, reads)
        (OUT / "key-count").write_text(f"{sum(run(port, 'DBSIZE') for port in primaries)}\n")
        assert spawn("backup", f"cluster backup 127.0.0.1:{PORT} .").wait() == 0
        keep("backup", "backup")
    stop_all()
    keep("up", "up")


def write_journal():
    # After a long burst of changes, the last ones are only in the journal.
    process = server("journal", PORT, "--cluster-enabled yes")
    run(PORT, *[f"CLUSTER ADDSLOTS {slot}" for slot in range(300)])
    process.kill()
    stop_all()
    assert "0-299" not in (WORK / "journal/nodes.conf").read_text(), "too late: try again"
    # Since format 5 a record has only the bytes that changed.
    journal = (WORK / "journal/nodes.conf.journal").read_bytes()
    assert journal.startswith(b"journal2") if FORMAT >= 5 else b"0-299" in journal
    keep("journal", "journal", without=())


def write_transaction():
    ports = [PORT, PORT + 1, PORT + 2]
    flags = f"{ALWAYS} --cluster-enabled yes --proxy-max-hold-time 60000"
    nodes = {port: server(f"transaction/{port}", port, flags) for port in ports}
    addresses = " ".join(f"127.0.0.1:{port}" for port in ports)
    assert spawn(".", f"cluster create {addresses} --cluster-yes").wait() == 0
    for port in ports:
        await_reply(port, "CLUSTER INFO", "cluster_state:ok")
    # The node with the highest id decides. The others prepare while it is paused.
    coordinator, in_doubt, decider = sorted(ports, key=lambda port: run(port, "CLUSTER MYID"))
    run(coordinator, f"CONFIG SET proxy-port {PORT + 3}")
    transaction = ["MULTI", *[f"INCR {key}" for key in KEYS], "EXEC"]
    run(PORT + 3, *transaction)
    run(decider, "CLIENT PAUSE 60000 WRITE")
    client = Client(PORT + 3)
    for line in transaction:
        client.send(line)
    await_reply(in_doubt, "INFO everything", "proxy_transactions_in_doubt:1")
    run(in_doubt, "SAVE")
    nodes[in_doubt].send_signal(signal.SIGSTOP)
    run(decider, "CLIENT UNPAUSE")
    for port in [decider, coordinator]:
        await_reply(port, f"GET {KEYS[port - PORT]}", "2")
        run(port, "SAVE", "CLUSTER SAVECONFIG")
    stop_all(signal.SIGKILL)
    keep("transaction", "transaction")
    (OUT / "node-in-doubt").write_text(f"{in_doubt - PORT}\n")


def write_sentinel():
    primary = server("primary", PORT + 2, "--requirepass secret")
    server(
        "replica",
        PORT + 3,
        f"--requirepass secret --masterauth secret --replicaof 127.0.0.1 {PORT + 2}",
    )
    for port in [PORT, PORT + 1]:
        (WORK / f"sentinel-{port}").mkdir()
        (WORK / f"sentinel-{port}/sentinel.conf").write_text(
            f"port {port}\nbind 127.0.0.1\nsentinel allow-credentials-to 127.0.0.0/8\n"
        )
        spawn(f"sentinel-{port}", "sentinel sentinel.conf")
        await_reply(port, "PING", "PONG")
        run(
            port,
            f"SENTINEL MONITOR shard 127.0.0.1 {PORT + 2} 2",
            "SENTINEL SET shard auth-pass secret down-after-milliseconds 4000 "
            "failover-timeout 9000 parallel-syncs 3",
            "SENTINEL CONFIG SET fast-failover no",
        )
    for port in [PORT, PORT + 1]:
        await_reply(port, "INFO", "slaves=1,sentinels=2")
        await_reply(port, "SENTINEL REPLICAS shard", "'ok'")
    primary.kill()
    await_reply(PORT, "INFO", f"address=127.0.0.1:{PORT + 3}")
    record("sentinel", PORT, ["SENTINEL MYID", "SENTINEL CONFIG GET fast-failover"])
    stop_all()
    keep(f"sentinel-{PORT}", "sentinel")


def firewall(*rules):
    text = "*filter\n" + "".join(f"-A INPUT -p tcp {rule}\n" for rule in rules) + "COMMIT\n"
    subprocess.run(["iptables-restore"], input=text, text=True, check=True)


def interrupt_whole_move(source, is_served):
    # The delay lets the voters see the target's epoch, so that it claims the slot at the grant.
    firewall("-m string --algo bm --string REQUEST-PAUSE -j DROP")
    run(PORT, f"CLUSTER MIGRATESLOTS SLOTSRANGE {SLOT} {SLOT} NODE {run(PORT + 1, 'CLUSTER MYID')}")
    time.sleep(1)
    flag = "-m recent --name granted --mask 0.0.0.0"
    firewall(
        f"-m multiport --ports {PORT + 10000}:{PORT + 10002} {flag} --rcheck -j DROP",
        f"-m string --algo bm --string FAILOVER-GRANTED {flag} --set",
    )
    await_reply(PORT + 1, "CLUSTER NODES", f" {SLOT} ")
    source.kill()
    source.wait()
    if is_served:
        firewall()
        await_reply(PORT + 1, "SET {b}4 4", "OK")


def interrupt_move_by_key(source, is_assigned):
    old, new = [run(port, "CLUSTER MYID") for port in [PORT, PORT + 1]]
    run(PORT + 1, f"CLUSTER SETSLOT {SLOT} IMPORTING {old}")
    run(PORT, f"CLUSTER SETSLOT {SLOT} MIGRATING {new}")
    for number in range(4 if is_assigned else 2):
        run(PORT, f"MIGRATE 127.0.0.1 {PORT + 1} {{b}}{number} 0 5000")
    run(PORT, "CLUSTER SAVECONFIG")
    source.kill()
    source.wait()
    if is_assigned:
        run(PORT + 1, f"CLUSTER SETSLOT {SLOT} NODE {new}", "SET {b}4 4")


def write_move(name, interrupt, is_late):
    ports = [PORT, PORT + 1, PORT + 2]
    flags = f"{ALWAYS} --cluster-enabled yes --cluster-require-full-coverage no"
    nodes = [server(f"{name}/{port}", port, flags) for port in ports]
    addresses = " ".join(f"127.0.0.1:{port}" for port in ports)
    assert spawn(".", f"cluster create {addresses} --cluster-yes").wait() == 0
    for port in ports:
        await_reply(port, "CLUSTER INFO", "cluster_state:ok")
    run(PORT, *[f"SET {{b}}{number} {number}" for number in range(4)], "CLUSTER SAVECONFIG")
    interrupt(nodes[0], is_late)
    for port in ports[1:]:
        run(port, "CLUSTER SAVECONFIG")
    stop_all(signal.SIGKILL)
    firewall()
    keep(name, name)


def write_moves():
    interfaces = {name for _, name in socket.if_nameindex()}
    assert interfaces == {"lo"}, "this replaces the firewall, so it needs its own network namespace"
    write_move("whole-granted", interrupt_whole_move, is_late=False)
    write_move("whole-served", interrupt_whole_move, is_late=True)
    write_move("keys-half-moved", interrupt_move_by_key, is_late=False)
    write_move("keys-assigned", interrupt_move_by_key, is_late=True)


if len(sys.argv) < 4 or sys.argv[4:] not in ([], ["moves"]):
    sys.exit(__doc__)
PROGRAM = Path(sys.argv[1]).resolve()
FORMAT = int(sys.argv[2])
OUT = Path(sys.argv[3])
RUNNING = []
OUT.mkdir()
with tempfile.TemporaryDirectory() as temporary:
    WORK = Path(temporary).resolve()
    try:
        if sys.argv[4:]:
            write_moves()
            sys.exit()
        if FORMAT >= 2:
            write_data()
            write_acl()
            write_journal()
        if FORMAT >= 3:
            write_transaction()
            write_sentinel()
        write_cluster()
    finally:
        stop_all()
