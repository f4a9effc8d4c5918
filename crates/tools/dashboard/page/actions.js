// The forms of the actions. Each asks for a plan; run.js shows it and runs it.
/** @import { Action, ClusterNode, Overview } from "./api.d.ts" */
/** @import { Child } from "./dom.js" */
/** @import { View } from "./state.js" */
import { h, submitted } from "./dom.js";
import { card, field, prose, select } from "./parts.js";
import { isOn, propose } from "./run.js";
import { numberOf, state } from "./state.js";

/**
 * @param {Action["kind"]} kind @param {string} title @param {string} text
 * @param {(fields: Record<string, string>) => Action} actionOf @param {Child[]} inputs
 */
function form(kind, title, text, actionOf, ...inputs) {
  const onsubmit = submitted((fields) => propose(actionOf(fields)));
  const fields = h(
    "fieldset",
    { disabled: !isOn(kind) },
    ...inputs,
    h("button.primary", {}, "Show the plan"),
  );
  const off = !isOn(kind) && h("span.tag", {}, "off");
  return card(title, off, h("form", { onsubmit }, h("p.muted", {}, text), fields));
}

/**
 * Options of nodes. Their order does not follow roles, so a failover does not move them.
 * @param {Overview} overview @param {(node: ClusterNode) => boolean} fits
 */
function nodeOptions({ shards }, fits) {
  return shards
    .flatMap((shard) =>
      shard.nodes.filter(fits).map(({ id, address, role, state }) => {
        const trouble = state === "up" ? "" : `, ${state}`;
        const hasNoShard = role === "arbiter" || role === "spare";
        const part = hasNoShard ? role : `${role} of shard ${numberOf(shard)}`;
        return [id, `${address} (${part}${trouble})`];
      }),
    )
    .sort((a, b) => a[1].localeCompare(b[1], "en", { numeric: true }));
}

/** @param {Overview} overview */
function notice({ standalone }) {
  const on = state.session?.actions ?? [];
  let text = "";
  if (standalone) text = "This server is no cluster, so there are no actions.";
  else if (on.length === 0) text = "Actions are off. `--allow-actions` turns them on at the start.";
  else if (!on.includes("backup")) text = "Backups are off. `--backup-dir DIR` turns them on.";
  return text && h("p.note.warn", {}, prose(text));
}

/** @param {Overview} overview */
function forms(overview) {
  const required = { name: "node", required: true };
  const choose = ["", "Choose…"];
  const replicas = nodeOptions(overview, (node) => node.role === "replica");
  const primaries = nodeOptions(overview, (node) => node.role === "primary");
  const roles = primaries.map(([id, label]) => [id, `Replica of ${label}`]);
  const measures = ["slots", "keys", "memory", "load"].map((by) => [by, by]);
  return [
    form(
      "failover",
      "Failover",
      "A replica catches up with its primary, and takes its place.",
      ({ node }) => ({ kind: "failover", node }),
      field("Replica to promote", select(required, [choose, ...replicas])),
    ),
    form(
      "rebalance",
      "Rebalance",
      "Slots move until the primaries have even shares.",
      ({ by, empty }) => ({
        kind: "rebalance",
        by: /** @type {"slots"} */ (by),
        use_empty: !!empty,
      }),
      field("Even out", select({ name: "by" }, measures)),
      h("label.check", {}, h("input", { type: "checkbox", name: "empty" }), "Use empty primaries"),
    ),
    form("backup", "Backup", "All shards are saved on the dashboard's machine.", () => ({
      kind: "backup",
    })),
    form(
      "add",
      "Add a node",
      "A running, empty node joins the cluster.",
      ({ address, primary }) => ({
        kind: "add",
        address: address.trim(),
        primary: primary || undefined,
      }),
      field("Address", h("input", { name: "address", placeholder: "host:port", required: true })),
      field(
        "Role",
        select({ name: "primary" }, [["", "Primary, with a share of slots"], ...roles]),
      ),
    ),
    form(
      "remove",
      "Remove a node",
      "The node hands over its slots, and leaves the cluster.",
      ({ node }) => ({ kind: "remove", node }),
      field("Node to remove", select(required, [choose, ...nodeOptions(overview, () => true)])),
    ),
  ];
}

/** @param {Overview} overview */
function autopilotForms(overview) {
  if (!overview.autopilot) return [];
  const { shards, replicas } = overview.autopilot;
  /** @param {string} name @param {number} min @param {number} now */
  const number = (name, min, now) =>
    h("input", { name, type: "number", min, placeholder: `now ${now}`, required: true });
  const nodes = [["", "Choose…"], ...nodeOptions(overview, () => true)];
  return [
    form(
      "resize",
      "Resize",
      "Autopilot gives the cluster a new shape.",
      (fields) => ({
        kind: "resize",
        shards: Number(fields.shards),
        replicas: Number(fields.replicas),
      }),
      field("Shards", number("shards", 1, shards)),
      field("Replicas of each", number("replicas", 0, replicas)),
    ),
    form(
      "drain",
      "Drain",
      "Autopilot empties a node, so that it can be stopped.",
      ({ node, cancel }) => ({ kind: "drain", node, cancel: !!cancel }),
      field("Node to drain", select({ name: "node", required: true }, nodes)),
      h("label.check", {}, h("input", { type: "checkbox", name: "cancel" }), "Cancel its drain"),
    ),
  ];
}

/** @type {View} */
export const actionsView = {
  name: "actions",
  title: "Actions",
  live: true,
  draw: (overview) => [notice(overview), ...autopilotForms(overview), ...forms(overview)],
};
