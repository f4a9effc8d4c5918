// BullMQ without a hash tag: 1,000 jobs wait and then run. A queue that is larger than
// `proxy-max-copy-bytes` refuses a job with a clear error.

import assert from "node:assert/strict";
import { Queue, Worker } from "bullmq";
import { assertDoubled, awaitCompleted, connect, double } from "./doubling.mjs";

const JOBS = 1000;
const LIMIT = "proxy-max-copy-bytes";

const connection = connect();
const queue = new Queue("waiting", { connection });
const numbers = Array.from({ length: JOBS }, (_, number) => number);
await queue.addBulk(numbers.map((number) => ({ name: "double", data: { number } })));
assert.equal(await queue.getWaitingCount(), JOBS);

const [, usual] = /** @type {string[]} */ (await connection.config("GET", LIMIT));
await connection.config("SET", LIMIT, "1000");
await assert.rejects(queue.add("double", { number: JOBS }), new RegExp(LIMIT));
await connection.config("SET", LIMIT, usual);
assert.equal(await queue.getWaitingCount(), JOBS);

const worker = new Worker("waiting", double, { connection, concurrency: 5 });
worker.on("error", (error) => assert.fail(error));
await awaitCompleted(queue, JOBS);
await assertDoubled(queue, JOBS);
await worker.close();
await queue.close();
connection.disconnect();
console.log(`bullmq: ${JOBS} waiting jobs`);
