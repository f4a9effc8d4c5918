// The first view: slots, charts, shards, findings and events.
/** @import { ClusterNode, Overview, Shard } from "./api.d.ts" */
/** @import { View } from "./state.js" */
import { drawCharts, refreshCharts } from "./charts.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { drawHosts } from "./hosts.js";
import { Mosaic } from "./mosaic.js";
import { bar, button, card, empty, Filter, gaps, prose, scrolling, status } from "./parts.js";
import { isOn, propose } from "./run.js";
import { allNodes, numberOf, slotCount } from "./state.js";
import { css, shardColour } from "./theme.js";

/** With more shards than this the table scrolls, and those in trouble come first. */
const FEW_SHARDS = 6;

const RULES = {
  primaries: "primaries vote",
  switching: "voter rule is switching",
  named: "named voters",
};

const TRANSFERS = {
  full_resync: "Full resync",
  catch_up: "Catch-up",
  backup: "Backup",
  slot_move: "Slot move",
};

const mosaic = new Mosaic("Owner");
const filter = new Filter();

/** @param {ClusterNode} node */
function isTroubled(node) {
  return node.state !== "up" || node.linked === false || node.in_sync === false;
}

/** @param {ClusterNode} node */
function condition(node) {
  if (node.state !== "up") return status(node.state === "failed" ? "bad" : "warn", node.state);
  if (node.linked === false) return status("warn", "no link");
  if (node.in_sync === false) return status("warn", "not in sync");
  return status("ok", node.in_sync ? "in sync" : "up");
}

/** @param {ClusterNode} node */
function memory({ memory, memory_limit }) {
  const used = format.bytes(memory);
  if (memory_limit === 0) return h("td.number", {}, used);
  const title = `of ${format.bytes(memory_limit)}`;
  return h("td.number", { title }, bar(memory / memory_limit, used));
}

/** @param {ClusterNode} node */
function working({ working_memory: { bytes, budget, waiters, largest } }) {
  const lines = largest.map((consumer) => `${consumer.name}: ${format.bytes(consumer.bytes)}`);
  if (budget !== null) lines.unshift(`budget: ${format.bytes(budget)}`);
  if (waiters > 0) lines.push(`${format.plural(waiters, "request")} waiting`);
  const isShort = waiters > 0 || (budget !== null && bytes > budget);
  const used = format.bytes(bytes);
  const cause = largest[0] ? `${used}, ${largest[0].name}` : used;
  return h("td.number", { title: lines.join("\n") }, isShort ? status("warn", cause) : used);
}

/** @param {ClusterNode} node */
function promotion(node) {
  const offered = isOn("failover") && node.role === "replica" && node.state === "up";
  const promote = () => propose({ kind: "failover", node: node.id });
  const props = { class: "small", "aria-label": `Promote ${node.address}` };
  return offered && button("Promote", promote, props);
}

/** @param {Shard} shard @param {string[]} voters */
function shardRows(shard, voters) {
  const number = numberOf(shard);
  const role = shard.nodes[0]?.role;
  const label = [
    h("span.tile", { css: { background: css(shardColour(number)) } }, String(number)),
    format.plural(slotCount(shard), "slot"),
    shard.bytes !== null &&
      h("div.muted", {}, `${format.bytes(shard.bytes)}, ${format.compact(shard.load)} accesses/s`),
  ];
  const head = h(
    "th",
    { scope: "rowgroup", rowspan: shard.nodes.length, title: format.ranges(shard.slots) },
    role === "arbiter" || role === "spare" ? h("span.muted", {}, "none") : label,
  );
  const rows = shard.nodes.map((node, at) =>
    h(
      "tr",
      { key: node.id, class: node.state !== "up" && "down" },
      at === 0 && head,
      h(
        "td.address",
        { title: `${node.version}\n${node.id}` },
        node.address,
        node.zone && h("span.muted", {}, ` ${node.zone}`),
      ),
      h(
        "td",
        { class: node.role },
        node.role,
        voters.includes(node.id) && h("span.muted", {}, " votes"),
      ),
      h("td", {}, condition(node)),
      h("td.number", {}, node.lag !== null && format.bytes(node.lag)),
      h("td.number", {}, format.compact(node.keys)),
      memory(node),
      working(node),
      h("td.number", {}, format.compact(Math.round(node.commands_per_second))),
      h("td.act", {}, promotion(node)),
    ),
  );
  return h("tbody", { key: number }, rows);
}

/** @param {Overview} overview */
function shards({ shards: all, gaps: missing, voting, standalone }) {
  const many = all.length > FEW_SHARDS;
  const rank = (/** @type {Shard} */ shard) => Number(many && shard.nodes.some(isTroubled));
  const matches = (/** @type {ClusterNode} */ node) =>
    filter.matches(node.address, node.hostname, node.id, node.zone, node.state, node.version);
  const shown = all
    .filter((shard) => !many || shard.nodes.some(matches))
    .sort((a, b) => rank(b) - rank(a) || numberOf(a) - numberOf(b));
  const heads = [
    ...["Shard", "Node", "Role", "State"].map((title) => h("th", { scope: "col" }, title)),
    ...["Lag", "Keys", "Data", "Working", "Cmd/s"].map((title) =>
      h("th.number", { scope: "col" }, title),
    ),
    h("th.act", { scope: "col" }, h("span.unseen", {}, "Action")),
  ];
  const up = allNodes().filter((node) => node.state === "up").length;
  const count = `${up} of ${format.plural(allNodes().length, "node")} up`;
  const summary = h("span.muted", {}, standalone ? count : `${count}, ${RULES[voting.rule]}`);
  const voters = voting.rule === "primaries" ? [] : voting.voters;
  const bodies = shown.map((shard) => shardRows(shard, voters));
  const head = h("thead", {}, h("tr", {}, heads));
  return card(
    "Shards",
    [summary, many && filter.draw("Filter nodes")],
    gaps(missing),
    scrolling("Nodes", h("table.shards", { "aria-label": "Nodes" }, head, bodies)),
    shown.length === 0 && empty("No node matches."),
  );
}

/** @param {Overview} overview */
function autopilot({ autopilot: report }) {
  if (!report) return null;
  const shape = [
    `${format.plural(report.shards, "shard")} wanted`,
    `${format.plural(report.replicas, "replica")} each`,
    format.plural(report.spares.length, "spare"),
  ];
  const leaving = allNodes().flatMap(({ id, address }) => {
    if (report.drained.includes(id)) return h("p.muted", {}, `${address} is drained.`);
    return report.draining.includes(id) ? h("p.muted", {}, `${address} is draining.`) : [];
  });
  const isWell = report.state === "idle" || report.state === "working";
  const text = h("div", {}, h("p", {}, prose(report.text)), leaving);
  return card(
    "Autopilot",
    h("span.muted", {}, shape.join(", ")),
    h("ul.findings", {}, h("li", {}, status(isWell ? "ok" : "warn", report.state), text)),
  );
}

/** @param {Overview} overview */
function transfers({ transfers: all }) {
  if (all.length === 0) return null;
  const items = all.map((transfer) => {
    const { kind, from, to, percent, rate, write_rate, remaining_seconds, state } = transfer;
    const left = remaining_seconds === null ? "" : `, ${format.duration(remaining_seconds)} left`;
    const rates = `Receives ${format.bytes(rate)}/s, and writes add ${format.bytes(write_rate)}/s`;
    const details = [
      h("p", {}, `${TRANSFERS[kind]}: ${from} → ${to}`),
      h("p", {}, bar(percent / 100, `${percent} %${left}`)),
      h("p.muted", {}, rates),
    ];
    return h("li", {}, status(state === "ok" ? "ok" : "warn", state), h("div", {}, details));
  });
  return card("Transfers", null, scrolling("List of transfers", h("ul.findings", {}, items)));
}

/** @param {Overview} overview */
function findings({ findings: all }) {
  const items = all.map(({ urgent, what, advice }) =>
    h(
      "li",
      {},
      status(urgent ? "bad" : "warn", urgent ? "Urgent" : "Advice"),
      h("div", {}, h("p", {}, prose(what)), h("p.muted", {}, prose(advice))),
    ),
  );
  return card(
    "Doctor",
    all.length > 0 && h("span.muted", {}, format.plural(all.length, "finding")),
    all.length > 0 ? scrolling("Findings", h("ul.findings", {}, items)) : empty("No findings."),
  );
}

/** @param {Overview} overview */
function events({ events: all, moving }) {
  const moves = moving.map(({ slots, from, to, state }) =>
    h("li", {}, h("strong", {}, "now"), h("span", {}, `Slots ${slots}: ${from} → ${to}, ${state}`)),
  );
  const past = all.map(({ time, text }) =>
    h("li", { key: `${time} ${text}` }, h("time", {}, format.clock(time)), h("span", {}, text)),
  );
  return card(
    "Events",
    null,
    moves.length + past.length > 0
      ? scrolling("List of events", h("ul.events", {}, moves, past))
      : empty("Failovers and moves of slots appear here."),
  );
}

/** @type {View} */
export const overviewView = {
  name: "overview",
  title: "Overview",
  live: true,
  refresh() {
    refreshCharts();
    mosaic.refresh();
  },
  draw: (overview) => [
    h(
      "div.column",
      {},
      mosaic.draw(overview),
      autopilot(overview),
      transfers(overview),
      drawHosts(overview),
      events(overview),
    ),
    h("div.column", {}, drawCharts(overview), shards(overview), findings(overview)),
  ],
};
