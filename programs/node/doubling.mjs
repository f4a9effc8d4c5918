// The job that the BullMQ programs share: it doubles a number.

import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Redis } from "ioredis";

/** Connects to SERVER_URL, as to one server. */
export function connect() {
  assert.ok(process.env.SERVER_URL, "SERVER_URL is not set");
  return new Redis(process.env.SERVER_URL, { maxRetriesPerRequest: null });
}

/** @param {import("bullmq").Job<{number: number}>} job */
export async function double(job) {
  return 2 * job.data.number;
}

/**
 * Waits until at least so many jobs are completed.
 * @param {import("bullmq").Queue} queue
 * @param {number} count
 */
export async function awaitCompleted(queue, count) {
  while ((await queue.getCompletedCount()) < count) {
    await setTimeout(200);
  }
}

/**
 * Asserts that each number below `count` has one job with the right result, and that no other job
 * is left.
 * @param {import("bullmq").Queue} queue
 * @param {number} count
 */
export async function assertDoubled(queue, count) {
  const jobs = await queue.getCompleted();
  const results = jobs.map((job) => [job.data.number, job.returnvalue]);
  results.sort(([one], [other]) => one - other);
  assert.deepEqual(
    results,
    Array.from({ length: count }, (_, number) => [number, 2 * number]),
  );
  assert.equal(await queue.getJobCountByTypes("waiting", "active", "delayed", "failed"), 0);
}
