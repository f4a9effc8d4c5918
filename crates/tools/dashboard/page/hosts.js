// The nodes by zone and host, and whether the cluster would survive the loss of each.
/** @import { ClusterNode, Forecast, Overview } from "./api.d.ts" */
import { h } from "./dom.js";
import * as format from "./format.js";
import { card, scrolling, status } from "./parts.js";

/** @param {ClusterNode[]} nodes @param {(node: ClusterNode) => string} nameOf */
function grouped(nodes, nameOf) {
  /** @type {Map<string, ClusterNode[]>} */
  const groups = new Map();
  for (const node of nodes) {
    const group = groups.get(nameOf(node)) ?? [];
    group.push(node);
    groups.set(nameOf(node), group);
  }
  return [...groups].sort(([a], [b]) => a.localeCompare(b, "en", { numeric: true }));
}

/** @param {ClusterNode[]} nodes @param {Forecast | undefined} forecast */
function verdict(nodes, forecast) {
  if (nodes.every((node) => node.state !== "up")) return status("bad", "is down");
  if (!forecast) return status("warn", "unknown");
  return forecast.survives ? status("ok", "may be lost") : status("warn", "is needed");
}

/** A host goes by the name that all its nodes announce. @param {ClusterNode[]} nodes */
function hostName(nodes) {
  const { host, hostname } = nodes[0];
  const isShared = hostname !== "" && nodes.every((node) => node.hostname === hostname);
  return isShared && hostname !== host ? `${hostname} (${host})` : host;
}

/** @param {ClusterNode} node */
function label({ address, hostname, role }) {
  const port = address.slice(address.lastIndexOf(":"));
  return `${hostname ? hostname + port : address} ${role}`;
}

/**
 * @param {string} title @param {string} text
 * @param {ClusterNode[]} nodes @param {Forecast | undefined} forecast
 */
function item(title, text, nodes, forecast) {
  const problems = forecast?.problems.join("; ");
  const details = [
    h("p", {}, h("strong", {}, title)),
    h("p.muted", {}, text),
    problems && h("p.muted", {}, `Without it: ${problems}`),
  ];
  return h("li", { key: title }, verdict(nodes, forecast), h("div", {}, details));
}

/** @param {Overview} overview */
function lastBackup({ backup }) {
  if (!backup) return null;
  const age = backup.age_seconds;
  const text = age === null ? "No backup is recorded" : `Last backup ${format.duration(age)} ago`;
  return h("span.muted", {}, text);
}

/** @param {Overview} overview */
export function drawHosts(overview) {
  if (overview.standalone) return null;
  const forecasts = new Map(overview.forecasts.map((it) => [`${it.kind} ${it.name}`, it]));
  const all = overview.shards.flatMap((shard) => shard.nodes);
  const items = grouped(all, (node) => node.zone).flatMap(([zone, inZone]) => {
    const hosts = grouped(inZone, (node) => node.host).map(([host, nodes]) => {
      const title = `Host ${hostName(nodes)}${zone && ` in ${zone}`}`;
      return item(title, nodes.map(label).join(", "), nodes, forecasts.get(`host ${host}`));
    });
    if (zone === "") return hosts;
    const size = `${format.plural(hosts.length, "host")}, ${format.plural(inZone.length, "node")}`;
    return [item(`Zone ${zone}`, size, inZone, forecasts.get(`zone ${zone}`)), ...hosts];
  });
  const list = scrolling("List of hosts", h("ul.findings", {}, items));
  return card("Hosts", lastBackup(overview), list);
}
