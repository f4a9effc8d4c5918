// BullMQ goes on through `kill -9` of a primary and through a resharding, and loses no job.
//
//     bullmq_faults.mjs TESSERA DIR PRIMARY
//
// `tessera up --durable` runs the cluster in DIR. PRIMARY is the port of the node to kill, which
// is not the node of SERVER_URL.

import { execFile } from "node:child_process";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { Queue, Worker } from "bullmq";
import { assertDoubled, awaitCompleted, connect, double } from "./doubling.mjs";

const [tessera, dir, primary] = process.argv.slice(2);

const connection = connect();
const queue = new Queue("faults", { connection });
// A job whose fetch had an unknown outcome stalls, and BullMQ runs it again after these times.
const recovery = { lockDuration: 4000, stalledInterval: 1000, maxStalledCount: 10 };
const worker = new Worker("faults", double, { connection, concurrency: 5, ...recovery });
worker.on("error", (error) => console.error(`worker: ${error.message}`));

let added = 0;
let isOver = false;

/** Adds jobs until the faults are over. */
async function produce() {
  while (!isOver) {
    try {
      await queue.add("double", { number: added }, { jobId: `job-${added}` });
      added += 1;
    } catch (error) {
      // Only an unknown outcome is allowed. The job's id makes it safe to add it again.
      if (!String(error).includes("UNCOMMITTED")) {
        throw error;
      }
    }
    await setTimeout(20);
  }
}

/**
 * Runs `tessera up` with these arguments, and waits until jobs that were added later complete.
 * @param {string[]} words
 */
async function survive(...words) {
  await promisify(execFile)(tessera, ["up", ...words, "--dir", dir]);
  await awaitCompleted(queue, added + 20);
}

const producer = produce();
await awaitCompleted(queue, 20);
await survive("kill", primary);
await survive("start", primary);
await survive("scale", "4");
isOver = true;
await producer;

await awaitCompleted(queue, added);
await assertDoubled(queue, added);
await worker.close();
await queue.close();
connection.disconnect();
console.log(`bullmq: ${added} jobs through a failover and a resharding`);
