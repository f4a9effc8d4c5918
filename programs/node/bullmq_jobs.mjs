// BullMQ without a hash tag: 1,000 jobs wait and then run.

import assert from "node:assert/strict";
import { Queue, Worker } from "bullmq";
import { assertDoubled, awaitCompleted, connect, double } from "./doubling.mjs";

const JOBS = 1000;

const connection = connect();
const queue = new Queue("waiting", { connection });
const numbers = Array.from({ length: JOBS }, (_, number) => number);
await queue.addBulk(numbers.map((number) => ({ name: "double", data: { number } })));
assert.equal(await queue.getWaitingCount(), JOBS);

const worker = new Worker("waiting", double, { connection, concurrency: 5 });
worker.on("error", (error) => assert.fail(error));
await awaitCompleted(queue, JOBS);
await assertDoubled(queue, JOBS);
await worker.close();
await queue.close();
connection.disconnect();
console.log(`bullmq: ${JOBS} waiting jobs`);
