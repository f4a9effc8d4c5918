// Slow commands, clients and configuration. Each asks every node, so it loads on request only.
/** @import { Clients, Config, SlowLog } from "./api.d.ts" */
/** @import { Child, Leaf } from "./dom.js" */
/** @import { Column } from "./parts.js" */
/** @import { View } from "./state.js" */
import { get, Resource } from "./client.js";
import { h, valueOf } from "./dom.js";
import * as format from "./format.js";
import { bar, button, card, empty, Filter, loaded, select, status, table } from "./parts.js";
import { allNodes } from "./state.js";

/**
 * A view of one resource, which is loaded whenever the view is opened.
 * @template {object} T
 * @param {string} name @param {string} title @param {Resource<T>} resource
 * @param {() => Leaf[]} tools @param {(data: T) => Child} draw
 * @returns {View}
 */
function listing(name, title, resource, tools, draw) {
  let opened = false;
  addEventListener("hashchange", () => (opened = false));
  return {
    name,
    title,
    refresh() {
      if (!opened) void resource.load();
      opened = true;
    },
    draw() {
      const busy = { "aria-disabled": resource.loading && "true" };
      const reload = button("Refresh", () => resource.loading || resource.load(), busy);
      return card(title, [...tools(), reload], loaded(resource, draw));
    },
  };
}

const slowFilter = new Filter();

/** @param {SlowLog} log */
function slowTable({ entries }) {
  if (entries.length === 0) return empty("No command took longer than slowlog-log-slower-than.");
  const shown = entries.filter((entry) =>
    slowFilter.matches(entry.node, entry.client, entry.name, entry.command.join(" ")),
  );
  if (shown.length === 0) return empty("No command matches.");
  const longest = Math.max(...shown.map((entry) => entry.duration));
  return table(
    "Slow log",
    [
      { title: "Time", cell: (entry) => format.clock(entry.time), order: (entry) => entry.time },
      {
        title: "Duration",
        kind: "number",
        cell: (entry) => bar(entry.duration / longest, format.micros(entry.duration)),
        order: (entry) => entry.duration,
      },
      { title: "Command", kind: "data", cell: (entry) => entry.command.join(" ") },
      { title: "Node", cell: (entry) => entry.node },
      { title: "Client", cell: (entry) => `${entry.client} ${entry.name}` },
    ],
    shown,
  );
}

export const slowView = listing(
  "slow",
  "Slow commands",
  new Resource(() => get("slowlog")),
  () => [slowFilter.draw("Filter commands")],
  slowTable,
);

const clientFilter = new Filter();
let clientsNode = "";
/** @type {Resource<Clients>} */
const clients = new Resource(() => get("clients", { node: clientsNode }));

/** @type {Column<Clients["clients"][number]>[]} */
const CLIENT_COLUMNS = [
  { title: "Client", cell: (client) => client.address },
  { title: "Name", kind: "data", cell: (client) => client.name },
  { title: "User", cell: (client) => client.user },
  { title: "Library", cell: (client) => client.library },
  { title: "Node", cell: (client) => client.node },
  { title: "DB", kind: "number", cell: (client) => String(client.db) },
  { title: "Last command", cell: (client) => client.command },
  { title: "Flags", cell: (client) => client.flags },
  { title: "Age", kind: "number", cell: (c) => format.duration(c.age), order: (c) => c.age },
  { title: "Idle", kind: "number", cell: (c) => format.duration(c.idle), order: (c) => c.idle },
  { title: "Memory", kind: "number", cell: (c) => format.bytes(c.memory), order: (c) => c.memory },
];

/** @param {Clients} reply */
function clientTable({ total, clients: all }) {
  const shown = all.filter((c) =>
    clientFilter.matches(c.address, c.name, c.user, c.library, c.command),
  );
  const cut = all.length < total ? ` Only the ${format.count(all.length)} largest are loaded.` : "";
  return [
    shown.length > 0 && table("Connections", CLIENT_COLUMNS, shown),
    h("p.foot", {}, `${format.count(shown.length)} of ${format.plural(total, "client")}.${cut}`),
  ];
}

function clientTools() {
  const onchange = (/** @type {Event} */ event) => {
    clientsNode = valueOf(event);
    void clients.replace();
  };
  const nodes = [["", "All nodes"], ...allNodes().map(({ address }) => [address, address])];
  return [
    select({ "aria-label": "Node", onchange }, nodes, clientsNode),
    clientFilter.draw("Filter clients"),
  ];
}

export const clientsView = listing("clients", "Clients", clients, clientTools, clientTable);

/** @param {Config["differences"][number]["values"]} values */
function configValues(values) {
  const items = values.map(({ value, nodes }) =>
    h(
      "li",
      {},
      h("code", {}, value || '""'),
      nodes.length > 4
        ? h("details", {}, h("summary", {}, format.plural(nodes.length, "node")), nodes.join(", "))
        : h("span.muted", {}, nodes.join(", ")),
    ),
  );
  const list = h("ul.values", {}, items);
  if (values.length <= 4) return list;
  return h("details", {}, h("summary", {}, format.plural(values.length, "value")), list);
}

/** @param {Config} config */
function configTable({ compared, differences }) {
  const unexpected = differences.filter(({ expected }) => !expected).length;
  const summary = `${format.plural(compared, "directive")} compared, ${unexpected} to check.`;
  return [
    differences.length > 0 &&
      table(
        "Differences between nodes",
        [
          { title: "Directive", cell: ({ name }) => h("code", {}, name) },
          {
            title: "Difference",
            cell: ({ expected }) => (expected ? status("ok", "expected") : status("warn", "check")),
          },
          {
            title: "Values and their nodes",
            kind: "wide",
            cell: (row) => configValues(row.values),
          },
        ],
        differences,
        ({ name }) => ({ key: name }),
      ),
    h("p.foot", {}, summary),
  ];
}

export const configView = listing(
  "config",
  "Configuration",
  new Resource(() => get("config")),
  () => [],
  configTable,
);
