// node-redis counts in a cluster, and checks each reply.
//
//     counting.mjs PORT [--without-pushes]
//
// For each line of its input it prints one after all workers have counted on. It ends with its
// input, or with the first error: the client has no listener for them. `maintenance.py` runs it.

import assert from "node:assert/strict";
import { subscribe } from "node:diagnostics_channel";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { createCluster } from "redis";

const WORKERS = 4;
const KEYS = 500;

const hasPushes = !process.argv.includes("--without-pushes");
let pushes = 0;
process.env.REDIS_EMIT_DIAGNOSTICS = "1";
subscribe("redis.maintenance", () => (pushes += 1));

const client = createCluster({
  rootNodes: [{ url: `redis://127.0.0.1:${process.argv[2]}` }],
  defaults: hasPushes ? {} : { maintNotifications: "disabled" },
});
await client.connect();

const counts = new Array(WORKERS).fill(0);
let isOver = false;

/** @param {number} worker */
async function count(worker) {
  while (!isOver) {
    const found = await client.incr(`node:${process.pid}:${worker}:${counts[worker] % KEYS}`);
    assert.equal(found, Math.floor(counts[worker] / KEYS) + 1, "a write was lost, or done twice");
    counts[worker] += 1;
    await setTimeout(2);
  }
}

const workers = counts.map((_, worker) => count(worker));
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
while (!(await lines.next()).done) {
  const wanted = counts.map((done) => done + 50);
  while (counts.some((done, worker) => done < wanted[worker])) {
    await setTimeout(10);
  }
  console.log(counts.reduce((sum, done) => sum + done));
}
isOver = true;
await Promise.all(workers);
await client.close();
assert.equal(pushes > 0, hasPushes);
