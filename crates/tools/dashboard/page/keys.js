// The key browser: pages of keys on the left, pages of one value on the right.
/** @import { KeyName, Keys, Value } from "./api.d.ts" */
/** @import { View } from "./state.js" */
import { get, Resource } from "./client.js";
import { h, submitted } from "./dom.js";
import * as format from "./format.js";
import { binary, button, card, empty, field, loaded, select, table } from "./parts.js";

const TYPES = [
  "string",
  "list",
  "set",
  "zset",
  "hash",
  "stream",
  "array",
  "vectorset",
  "ReJSON-RL",
  "TSDB-TYPE",
  "MBbloom--",
  "MBbloomCF",
  "CMSk-TYPE",
  "TopK-TYPE",
  "TDIS-TYPE",
  "trietype0",
];
/** A rare pattern gives short replies. A page joins them until it has this many keys. */
const PAGE_KEYS_MIN = 50;
/** The limit of replies for one page, since each scans a part of the cluster. */
const PAGE_REPLIES_MAX = 20;

/**
 * Pages of a reply. A cursor only leads on, so the earlier ones are kept.
 * @template {{ cursor: string | null }} T
 */
class Pages {
  /** @type {(string | null)[]} */
  #cursors = [null];

  /** @param {(cursor: string | null) => Promise<T>} ask */
  constructor(ask) {
    this.resource = new Resource(() => ask(this.#cursors.at(-1) ?? null));
  }

  restart() {
    this.#cursors = [null];
    void this.resource.replace();
  }

  /** @param {string} what */
  draw(what) {
    const { data, loading } = this.resource;
    /** @param {string} label @param {(string | null)[] | false} cursors */
    const turn = (label, cursors) => {
      const go = () => {
        if (!cursors || loading) return;
        this.#cursors = cursors;
        void this.resource.replace();
      };
      // A disabled button would lose the focus.
      const props = {
        "aria-disabled": !cursors && "true",
        "aria-label": `${label} page of ${what}`,
      };
      return button(label, go, props);
    };
    return [
      h("span.muted", {}, `Page ${this.#cursors.length}`),
      turn("Previous", this.#cursors.length > 1 && this.#cursors.slice(0, -1)),
      turn("Next", typeof data?.cursor === "string" && [...this.#cursors, data.cursor]),
    ];
  }
}

let search = { pattern: "", type: "", db: "0" };
/** @type {Keys["databases"]} */
let databases = [];
/** @type {{ id: string, db: string } | null} */
let chosen = null;

const keys = new Pages(async (cursor) => {
  const query = search;
  /** @type {Keys["keys"]} */
  const found = [];
  for (let replies = 1; ; replies += 1) {
    /** @type {Keys} */
    const page = await get("keys", { ...query, cursor });
    databases = page.databases;
    found.push(...page.keys);
    const ends = page.cursor === null || page.gaps.length > 0 || query !== search;
    const full = found.length >= PAGE_KEYS_MIN || replies === PAGE_REPLIES_MAX;
    if (ends || full) return { ...page, keys: found };
    cursor = page.cursor;
  }
});

/** @type {Pages<Value>} */
const value = new Pages((cursor) => get("key", { ...chosen, cursor }));

/** @param {KeyName} key @param {string} db */
export function showKey({ id }, db) {
  chosen = { id, db };
  value.restart();
}

/** @param {number | null} ttl In milliseconds. */
function expiry(ttl) {
  return ttl === null ? "never" : `in ${format.duration(ttl / 1000)}`;
}

function searchForm() {
  const onsubmit = submitted(({ pattern, type, db }) => {
    search = { pattern, type, db };
    keys.restart();
  });
  const onchange = (/** @type {Event} */ event) =>
    /** @type {HTMLSelectElement} */ (event.target).form?.requestSubmit();
  const counts = new Map(databases.map(({ db, keys }) => [db, keys]));
  const dbs = [...new Set([0, Number(search.db), ...counts.keys()])]
    .sort((a, b) => a - b)
    .map((db) => [String(db), `${db} (${format.plural(counts.get(db) ?? 0, "key")})`]);
  const types = [["", "all"], ...TYPES.map((type) => [type, type])];
  return h(
    "form.search",
    { onsubmit, role: "search" },
    field("Pattern", h("input", { name: "pattern", placeholder: "user:*", value: search.pattern })),
    field("Type", select({ name: "type", onchange }, types, search.type)),
    field("Database", select({ name: "db", onchange }, dbs, search.db)),
    h("button.primary", {}, "Scan"),
  );
}

/** @param {Keys} page */
function keyTable({ keys: all, cursor }) {
  if (all.length === 0) {
    return empty(cursor === null ? "No keys here." : "No match so far. The next page scans on.");
  }
  const open = (/** @type {KeyName} */ key) =>
    h("button.link", { onclick: () => showKey(key, search.db) }, binary(key.name));
  return table(
    "Names of keys",
    [
      { title: "Key", kind: "data", cell: open },
      { title: "Type", cell: (key) => h("span.tag", {}, key.type ?? "no access") },
      { title: "Expires", kind: "number", cell: (key) => expiry(key.ttl) },
    ],
    all,
    (key) => ({ key: key.id, "aria-current": key.id === chosen?.id && "true" }),
  );
}

/** @param {Value} page */
function valueTable(page) {
  const size = page.type === "string" ? format.bytes : format.count;
  const facts = Object.entries({
    Type: page.type,
    Length: size(page.length),
    Memory: format.bytes(page.memory),
    Expires: expiry(page.ttl),
    Slot: String(page.slot),
    Node: page.node,
  }).map(([name, text]) => h("div", {}, h("dt", {}, name), h("dd", {}, text)));
  const columns = page.columns.map((title, at) => ({
    title,
    kind: ["index", "id", "score"].includes(title) ? "short" : "data",
    cell: (/** @type {Value["rows"][number]} */ row) => binary(row[at]),
  }));
  return [
    h("h3.name", {}, binary(page.name)),
    h("dl.facts", {}, facts),
    columns.length > 0 ? table("Elements", columns, page.rows) : empty("This type has no display."),
  ];
}

/** @type {View} */
export const keysView = {
  name: "keys",
  title: "Keys",
  refresh() {
    const { data, error, loading } = keys.resource;
    if (!data && !error && !loading) keys.restart();
  },
  draw: () => [
    card("Keys", keys.draw("keys"), searchForm(), loaded(keys.resource, keyTable)),
    chosen
      ? card("Value", value.draw("the value"), loaded(value.resource, valueTable))
      : card("Value", null, empty("Choose a key to see its value.")),
  ],
};
