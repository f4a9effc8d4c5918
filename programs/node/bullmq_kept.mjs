// BullMQ with 100 and with many completed jobs kept, without and with a hash tag:
// `bullmq_kept.mjs KEPT JOBS ADDRESS...`. It prints the CPU time that the servers at these
// addresses use for a job, from `add` to completion.

import assert from "node:assert/strict";
import { once } from "node:events";
import { Queue, Worker } from "bullmq";
import { Redis } from "ioredis";
import { connect, double } from "./doubling.mjs";

const FEW = 100;
const BATCH = 1000;

const [many, jobs] = process.argv.slice(2, 4).map(Number);
const addresses = process.argv.slice(4);
assert.ok(addresses.length > 0, "usage: bullmq_kept.mjs KEPT JOBS ADDRESS...");
const connection = connect();
const { db } = connection.options;
const servers = addresses.map((address) => new Redis(`redis://${address}`, { db }));

async function cpuMilliseconds() {
  const texts = await Promise.all(servers.map((server) => server.info("cpu")));
  const times = [...texts.join("\n").matchAll(/^used_cpu_(?:sys|user):([\d.]+)/gm)];
  return times.reduce((sum, [, seconds]) => sum + 1000 * Number(seconds), 0);
}

/**
 * Restores each key at the first server that does not redirect it.
 * @param {string[]} keys
 * @param {Buffer} payload
 */
async function restore(keys, payload) {
  for (const server of servers) {
    const pipeline = server.pipeline();
    keys.forEach((key) => pipeline.restore(key, 0, payload));
    const results = (await pipeline.exec()) ?? [];
    results.forEach(([error]) => error && assert.match(error.message, /^MOVED/));
    keys = keys.filter((_, at) => results[at][0]);
  }
  assert.equal(keys.length, 0, "the address of a primary is missing");
}

/**
 * Copies a completed job until the queue has `kept`. That is much faster than running so many.
 * @param {Queue} queue
 * @param {number} kept
 */
async function fill(queue, kept) {
  const [model] = await queue.getCompleted(0, 0);
  const payload = await connection.dumpBuffer(queue.toKey(String(model.id)));
  for (let count = await queue.getCompletedCount(); count < kept; count += BATCH) {
    const length = Math.min(BATCH, kept - count);
    const ids = Array.from({ length }, (_, at) => `copy-${count + at}`);
    const keys = ids.map((id) => queue.toKey(id));
    await restore(keys, payload);
    await connection.zadd(queue.toKey("completed"), ...ids.flatMap((id) => [model.timestamp, id]));
  }
}

/**
 * Runs jobs one at a time, and returns the CPU milliseconds for each.
 * @param {string} name
 * @param {number} kept
 */
async function measure(name, kept) {
  const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: kept } });
  const worker = new Worker(name, double, { connection });
  worker.on("error", (error) => assert.fail(error));
  const run = async (/** @type {number} */ number) => {
    const completed = once(worker, "completed");
    await queue.add("double", { number });
    const [, result] = await completed;
    assert.equal(result, 2 * number);
  };
  await run(0);
  await fill(queue, kept);
  const before = await cpuMilliseconds();
  for (let number = 0; number < jobs; number++) {
    await run(number);
  }
  const used = (await cpuMilliseconds()) - before;
  assert.equal(await queue.getCompletedCount(), kept);
  assert.equal(await queue.getJobCountByTypes("waiting", "active", "delayed", "failed"), 0);
  await worker.close();
  await queue.close();
  return (used / jobs).toFixed(2);
}

const plain = `${await measure("kept", FEW)} / ${await measure("kept", many)}`;
const tagged = `${await measure("{kept}", FEW)} / ${await measure("{kept}", many)}`;
[connection, ...servers].forEach((client) => client.disconnect());
console.log(`bullmq: ${FEW} / ${many} kept, CPU ms a job: ${plain}, with a hash tag ${tagged}`);
