// The HTTP interface between the dashboard's server and its page.
//
// - The page's files are served at `/` (index.html) and `/NAME`, without a login. They hold nothing
//   of the cluster. The content security policy allows no inline script and no `style` attribute in
//   markup; `element.style.x = …` works.
// - All bodies are JSON. Every POST needs `Content-Type: application/json`, a body (at least `{}`)
//   and the dashboard's own `Origin`, which a browser sends by itself. There is no token.
// - The session is an HttpOnly cookie. Where the cluster needs no password, no login is needed.
// - Every string that comes from the cluster is text, never markup.
// - Times are milliseconds since 1970 by the server's clock. Sizes are bytes.
// - A reply other than 200 has the body `Failure`. Any route may give 401: show the login then.

export interface Failure {
  /**
   * invalid 400, login 401 (no session, or a wrong password), forbidden 403 (Host, Origin, NOPERM,
   * actions off), missing 404, conflict 409 (an action runs, or the plan is stale), refused 422 (a
   * node or the planner says no), busy 429 (too many logins or requests), unreachable 502.
   */
  code:
    | "invalid" | "login" | "forbidden" | "missing" | "conflict" | "refused" | "busy"
    | "unreachable";
  /** A sentence for people. */
  error: string;
}

/** A part of a reply that a node did not give. The rest of the reply holds. */
export interface Gap {
  /** The node's address. */
  node: string;
  kind: "denied" | "unsupported" | "unreachable";
  error: string;
}

/**
 * Binary data. `text` has `\xNN` for what is not printable UTF-8, and `\\` for a backslash.
 * A JSON document has only the escapes of JSON.
 */
export interface Bytes {
  text: string;
  /** The full length. */
  length: number;
  /** Whether `text` shows only the beginning. */
  cut: boolean;
}

// ---- Sessions ----------------------------------------------------------------------------------

/** GET /api/session (never 401), POST /api/login with `Login`, POST /api/logout with `{}`. */
export interface Session {
  /** null: the login is needed, and the other fields say nothing. */
  user: string | null;
  /** Whether a login made the session, so that a logout makes sense. */
  logged_in: boolean;
  /** The address that the dashboard was started with. */
  cluster: string | null;
  /** The actions that are on; empty without --allow-actions. */
  actions: Action["kind"][];
}

/** An empty user is `default`. */
export interface Login { user: string; password: string }

// ---- Overview ----------------------------------------------------------------------------------

/**
 * GET /api/overview. It is answered from memory: ask every 250 to 500 ms while the page is visible.
 * The server polls the cluster slowly while nobody asks.
 */
export interface Overview {
  time: number;
  /** `lost`: no node replies, and the rest is the last known state. */
  health: { state: "ok" | "warning" | "down" | "lost"; text: string };
  /** When a node last replied; null: never. */
  last_contact: number | null;
  /** The server is no cluster. Its shard is shown with all slots, and there are no actions. */
  standalone: boolean;
  durable: boolean;
  /** Nodes are given by id. While the rule is `switching`, both kinds of voters are listed. */
  voting: {
    rule: "primaries" | "switching" | "named";
    voters: string[];
    settled: boolean;
    /** The members that prevent the switch to named voters. */
    waiting_for: string[];
    arbiters: string[];
  };
  /** null: it is off. Nodes are given by id. `shards` and `replicas` are the wanted shape. */
  autopilot: {
    state: "forming" | "paused" | "waiting" | "working" | "idle";
    text: string;
    cluster_id: string | null;
    leader: string | null;
    shards: number;
    replicas: number;
    spares: string[];
    draining: string[];
    drained: string[];
  } | null;
  /** By first slot. Shards without slots come last, and each arbiter or spare is listed as one. */
  shards: Shard[];
  /** The effect of losing each zone, and then each host. Nodes that are down count as lost. */
  forecasts: Forecast[];
  /** null: the nodes do not record backups. `age_seconds` is null if they know of none. */
  backup: { age_seconds: number | null } | null;
  moving: { slots: string; from: string; to: string; state: string }[];
  transfers: Transfer[];
  /** Newest first, at most 100. */
  events: { time: number; text: string }[];
  /** The urgent first. `advice` has commands between backticks. */
  findings: { urgent: boolean; what: string; advice: string }[];
  gaps: Gap[];
}

/** A resync, a backup or a slot move. Nodes are given by address. Rates are bytes per second. */
export interface Transfer {
  kind: "full_resync" | "catch_up" | "backup" | "slot_move";
  from: string;
  to: string;
  percent: number;
  sent_bytes: number;
  lag_bytes: number;
  rate: number;
  write_rate: number;
  /** null: unknown, or never at these rates. */
  remaining_seconds: number | null;
  /** `slow`: the receiver is slower than the writes. */
  state: "ok" | "slow" | "stalled";
}

export interface Forecast {
  kind: "zone" | "host";
  name: string;
  survives: boolean;
  problems: string[];
}

export interface Shard {
  /** The bytes of its keys, and its key accesses in a second; null: they are not measured. */
  bytes: number | null;
  load: number | null;
  /** First and last slot of each range. */
  slots: [number, number][];
  /** The primary, then its replicas. */
  nodes: ClusterNode[];
}

export interface ClusterNode {
  id: string;
  address: string;
  role: "primary" | "replica" | "arbiter" | "spare";
  /** `failed`: the other nodes agree that it is down. A node that is down has its last figures. */
  state: "up" | "no answer" | "failed";
  version: string;
  zone: string;
  /** Its `cluster-host-id`, or else its IP address. */
  host: string;
  /** The name that it announces; empty if it has none. */
  hostname: string;
  /** In all databases. */
  keys: number;
  /** The bytes of data, which count toward the limit. */
  memory: number;
  /** All other bytes. Only Tessera has a budget and knows consumers, the largest first. */
  working_memory: {
    bytes: number; budget: number | null; waiters: number;
    largest: { name: string; bytes: number }[];
  };
  /** 0: none. */
  memory_limit: number;
  commands_per_second: number;
  clients: number;
  /** The bytes that a replica lacks; null for a primary. */
  lag: number | null;
  /** Whether a replica is connected to its primary; null for a primary. */
  linked: boolean | null;
  /** Whether it is in its shard's in-sync set; null without durable writes, or for an arbiter. */
  in_sync: boolean | null;
}

/**
 * GET /api/history?since=TIME. The whole cluster, one sample every 2 s, at most an hour. With
 * `since`, only later samples. All arrays are equally long; null: not known at that time.
 */
export interface History {
  time: number[];
  /** Per second. */
  commands: (number | null)[];
  /** The mean time that a command ran, in microseconds. */
  latency: (number | null)[];
  /** The slowest round trip from the dashboard to a node, in microseconds. */
  round_trip: (number | null)[];
  /** The bytes of data and of working memory, on all nodes. */
  memory: (number | null)[];
  working_memory: (number | null)[];
  /** Bytes per second. */
  network_in: (number | null)[];
  network_out: (number | null)[];
  keys: (number | null)[];
  clients: (number | null)[];
}

/**
 * GET /api/slots. Ask only while keys, load or hot slots are shown, every 5 s or so: the nodes are
 * asked at most that often. Load is the difference of two calls, so the first gives zeros.
 */
export interface Slots {
  /** 16,384 counts; null: no node tells. */
  keys: number[] | null;
  /** 16,384 times: microseconds of processor per second; null: no node measures it. */
  load: number[] | null;
  /** In a second: processor time with `cluster-slot-stats-enabled`, and otherwise key accesses. */
  load_unit: "usec" | "accesses";
  /** At most 20, most load first. `share` is in percent of all load. */
  hot: { slot: number; node: string; keys: number; load: number; share: number }[];
  gaps: Gap[];
}

// ---- Looking closer ----------------------------------------------------------------------------

/** A key. `id` is its name in hexadecimal. */
export interface KeyName { id: string; name: Bytes; slot: number; node: string }

/**
 * POST /api/hot-keys with `{ seconds?: number }` (1 to 10, default 3). It samples the primaries
 * with HOTKEYS for that long, and replies then. Nodes without HOTKEYS are gaps.
 */
export interface HotKeys {
  seconds: number;
  /** At most 50, most processor time first. `cpu` is in microseconds, `network` in bytes. */
  keys: (KeyName & { cpu: number; network: number })[];
  gaps: Gap[];
}

/** GET /api/slowlog. Newest first, at most 500. `duration` is in microseconds. */
export interface SlowLog {
  entries: {
    node: string; time: number; duration: number; command: string[]; client: string; name: string;
  }[];
  gaps: Gap[];
}

/** GET /api/clients?node=ADDRESS (optional). At most 1,000, most memory first. Ages in seconds. */
export interface Clients {
  total: number;
  clients: {
    node: string; id: number; address: string; name: string; user: string; library: string;
    db: number; age: number; idle: number; command: string; flags: string; memory: number;
  }[];
  gaps: Gap[];
}

/** GET /api/config. The directives whose values differ between nodes. Secrets are left out. */
export interface Config {
  /** How many directives were compared. */
  compared: number;
  differences: {
    name: string;
    /** It is expected to differ, as `port` and `dir` do. These come last. */
    expected: boolean;
    /** The most common first. Nodes that do not know the directive are not listed. */
    values: { value: string; nodes: string[] }[];
  }[];
  gaps: Gap[];
}

/**
 * GET /api/keys?db=0&pattern=*&type=hash&cursor=CURSOR (all optional). About 100 keys. A page may
 * be short or empty although `cursor` is not null.
 */
export interface Keys {
  /** `ttl` is in milliseconds; null: none. `type` is null where the user may not read the key. */
  keys: (KeyName & { type: string | null; ttl: number | null })[];
  /** For the next page; null at the end. */
  cursor: string | null;
  /** The databases that have keys. */
  databases: { db: number; keys: number }[];
  gaps: Gap[];
}

/**
 * GET /api/key?id=HEX&db=0&cursor=CURSOR. One page of a value; 404 if the key is gone.
 *
 * Every type is a table. string: `value`, one row for each page of 16 KiB. list: `index`, `value`.
 * set: `member`. zset: `member`, `score`. hash: `field`, `value`. stream: `id`, `field`, `value`,
 * one row for each field. array: `index`, `value`. vectorset: `element`, `attributes`. ReJSON-RL:
 * `json`, one row. TSDB-TYPE: `time`, `value`. TopK-TYPE: `item`, `count`. The other filters and
 * sketches: `property`, `value`. trietype0: `suggestion`, `payload`, for the best 100. Unknown
 * types have no columns.
 */
export interface Value extends KeyName {
  type: string;
  ttl: number | null;
  /** Its memory; null if the node does not tell. */
  memory: number | null;
  /** Bytes of a string, or elements; null for other types. */
  length: number | null;
  columns: string[];
  rows: Bytes[][];
  cursor: string | null;
}

// ---- Actions -----------------------------------------------------------------------------------

/** `node` and `primary` are node ids. */
export type Action =
  /** `node` is the replica that is to take over. */
  | { kind: "failover"; node: string }
  | { kind: "rebalance"; by?: "slots" | "keys" | "memory" | "load"; use_empty?: boolean }
  /** `address` is `host:port` of an empty node. Without `primary` it gets a share of the slots. */
  | { kind: "add"; address: string; primary?: string }
  | { kind: "remove"; node: string }
  /** These two need autopilot. */
  | { kind: "resize"; shards: number; replicas: number }
  | { kind: "drain"; node: string; cancel?: boolean }
  | { kind: "backup" };

/** POST /api/plan with an `Action`. It changes nothing, and may take seconds. */
export interface Plan {
  /** Good for one run within five minutes. A user has one plan at a time. */
  id: string;
  title: string;
  /** Sentences. Empty: there is nothing to do. */
  steps: string[];
  /** The primaries' slots, where the plan moves any. */
  nodes: { address: string; slots_before: number; slots_after: number }[];
  warnings: string[];
}

/**
 * POST /api/run with `{ plan: id }` starts a plan, and replies at once. A plan that no longer fits
 * the cluster fails without a change. GET /api/run gives the user's latest run, or null: poll it.
 * POST /api/stop with `{}` asks it to end after the present step.
 */
export interface Run {
  title: string;
  state: "running" | "done" | "failed";
  started: number;
  /** From 0 to 1; null: not known. */
  progress: number | null;
  /** The last 200 lines of its report. */
  lines: string[];
  error: string | null;
}
