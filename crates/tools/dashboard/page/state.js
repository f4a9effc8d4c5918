// The state that all views share.
/** @import { Overview, Session, Shard } from "./api.d.ts" */
/** @import { Child } from "./dom.js" */

/**
 * @typedef {object} View
 * @property {string} name Its part of the address, after `#`.
 * @property {string} title
 * @property {(overview: Overview) => Child} draw
 * @property {() => void} [refresh] Runs several times a second while the view is shown.
 * @property {boolean} [live] Whether each new overview draws it again.
 */

export const state = {
  /** @type {Session | null} */
  session: null,
  /** @type {Overview | null} */
  overview: null,
  /** Why the last request for the overview failed. @type {import("./client.js").Failed | null} */
  failure: null,
  /** When the overview came, by the browser's clock. */
  received: 0,
};

/** Asks for the page to be drawn again. */
export function changed() {
  dispatchEvent(new Event("changed"));
}

/** Whether the overview is only the last known state. */
export function isStale() {
  return state.failure !== null || state.overview?.health.state === "lost";
}

export function allNodes() {
  return state.overview?.shards.flatMap((shard) => shard.nodes) ?? [];
}

/** @param {Shard} shard */
export function slotCount(shard) {
  return shard.slots.reduce((sum, [first, last]) => sum + last - first + 1, 0);
}

/** The number of each node's shard, by node id. @type {Map<string, number>} */
let numbers = new Map();

/**
 * Numbers the shards from 1. A shard keeps its number, and so its color, through failovers and
 * moves of slots. During a failover it can look like two, and the lower number then outlasts that.
 * @param {Shard[]} shards
 */
export function numberShards(shards) {
  const taken = new Set();
  const known = shards.map((shard) => {
    const earlier = shard.nodes.flatMap((node) => numbers.get(node.id) ?? []);
    const number = earlier.sort((a, b) => a - b).find((n) => !taken.has(n));
    taken.add(number);
    return number;
  });
  numbers = new Map();
  let free = 1;
  shards.forEach((shard, at) => {
    while (taken.has(free)) free += 1;
    const number = known[at] ?? free++;
    for (const node of shard.nodes) numbers.set(node.id, number);
  });
}

/** @param {Shard} shard */
export function numberOf(shard) {
  return numbers.get(shard.nodes[0]?.id) ?? 0;
}
