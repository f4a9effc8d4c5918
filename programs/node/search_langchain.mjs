// LangChain.js and LangGraph.js, on node-redis 4: both vector stores, checkpoints and a store.

import assert from "node:assert/strict";
import { Embeddings } from "@langchain/core/embeddings";
import { RedisSaver } from "@langchain/langgraph-checkpoint-redis";
import { RedisStore } from "@langchain/langgraph-checkpoint-redis/store";
import { FluentRedisVectorStore, Geo, Num, RedisVectorStore, Tag, Text } from "@langchain/redis";
import { createClient } from "redis4";

const URL = String(process.env.SERVER_URL);
const WORDS = ["apple", "apples", "banana", "cherry", "grape", "kiwi", "lemon", "pineapple"];

/** Texts with the same letters are near each other. This needs no model. */
class LetterCounts extends Embeddings {
  /** @param {string} text */
  async embedQuery(text) {
    return [..."abcdefghijklmnopqrstuvwxyz"].map((letter) => text.split(letter).length - 1);
  }

  /** @param {string[]} texts */
  async embedDocuments(texts) {
    return Promise.all(texts.map((text) => this.embedQuery(text)));
  }
}

const embeddings = new LetterCounts({});
const redisClient = createClient({ url: URL });
await redisClient.connect();

/** @param {{pageContent: string}[]} documents */
const contents = (documents) => documents.map((document) => document.pageContent);

async function checkStore() {
  const metadata = WORDS.map((word) => ({ kinds: [word.length > 5 ? "long" : "short"] }));
  const options = { redisClient, indexName: "js-fruit" };
  const store = await RedisVectorStore.fromTexts(WORDS, metadata, embeddings, options);
  assert.deepEqual(contents(await store.similaritySearch("appel", 2)), ["apple", "apples"]);
  // The store escapes the quotes in its metadata, so they are part of the word.
  assert.deepEqual(contents(await store.similaritySearch("appel", 1, ['"long"'])), ["apples"]);
  const [[lemon, distance]] = await store.similaritySearchWithScore("melon", 1);
  assert.deepEqual([lemon.metadata, Math.abs(distance) < 1e-6], [{ kinds: ["short"] }, true]);

  // The store numbers its keys by the count in FT.INFO, which node-redis 4 reads by position.
  await store.addDocuments([{ pageContent: "mango", metadata: {} }]);
  const info = await redisClient.ft.info("js-fruit");
  const figures = [info.numDocs, info.hashIndexingFailures, info.indexing, info.percentIndexed];
  assert.deepEqual(figures.map(Number), [WORDS.length + 1, 0, 0, 1]);
  assert.equal(Number(info.cursorStats.indexCapacity), 128);

  await store.delete({ ids: ["0"] });
  assert.deepEqual(contents(await store.asRetriever(1).invoke("appel")), ["apples"]);
  await store.delete({ deleteAll: true });
  assert.equal(await store.checkIndexExists(), false);
  assert.deepEqual(await redisClient.keys("doc:js-fruit:*"), []);
}

async function checkFilters() {
  const metadata = WORDS.map((word, at) => ({
    initial: word[0],
    length: word.length,
    note: at % 2 ? "grows on trees" : "a sweet fruit",
    place: [at, 50],
  }));
  const store = await FluentRedisVectorStore.fromTexts(WORDS, metadata, embeddings, {
    redisClient,
    indexName: "js-filters",
    customSchema: [
      { name: "initial", type: "tag" },
      { name: "length", type: "numeric" },
      { name: "note", type: "text" },
      { name: "place", type: "geo" },
    ],
  });
  /** @type {[import("@langchain/redis").FilterExpression, string][]} */
  const cases = [
    [Tag("initial").ne("a").and(Num("length").gt(5)), "pineapple"],
    [Tag("initial").eq(["b", "k"]).or(Num("length").lt(5)), "banana"],
    [Num("length").between(6, 6), "apples"],
    [Text("note").match("tree"), "apples"],
    [Text("note").fuzzy("swet"), "apple"],
    [Text("note").wildcard("gro*"), "apples"],
    [Geo("place").within(3, 50, 10, "km"), "cherry"],
  ];
  for (const [filter, nearest] of cases) {
    const found = await store.similaritySearch("appel", 1, filter);
    assert.deepEqual(contents(found), [nearest], filter.toString());
  }
}

async function checkCheckpoints() {
  const saver = await RedisSaver.fromUrl(URL);
  const thread = { configurable: { thread_id: "js-1", checkpoint_ns: "" } };
  for (const step of [1, 2]) {
    const ts = new Date(step * 1000).toISOString();
    const channels = { channel_values: { step }, channel_versions: { step }, versions_seen: {} };
    const checkpoint = { v: 4, id: `step-${step}`, ts, ...channels };
    await saver.put(thread, checkpoint, { source: "loop", step, parents: {} }, { step });
  }
  assert.deepEqual((await saver.getTuple(thread))?.checkpoint.channel_values, { step: 2 });
  const listed = [];
  for await (const { checkpoint } of saver.list(thread)) {
    listed.push(checkpoint.id);
  }
  assert.deepEqual(listed.sort(), ["step-1", "step-2"]);
  await saver.end();
}

async function checkMemories() {
  const store = await RedisStore.fromConnString(URL, { index: { dims: 26, embed: embeddings } });
  // It recognizes the error for a missing index.
  assert.equal(await store.get(["js", "fruit"], "none"), null);
  await store.setup();
  for (const word of WORDS) {
    await store.put(["js", "fruit"], word, { text: word });
  }
  assert.deepEqual((await store.get(["js", "fruit"], "kiwi"))?.value, { text: "kiwi" });
  const [nearest] = await store.search(["js"], { query: "melon", limit: 1 });
  assert.equal(nearest.key, "lemon");
  assert.deepEqual(await store.listNamespaces(), [["js", "fruit"]]);
  await store.close();
}

await checkStore();
await checkFilters();
await checkCheckpoints();
await checkMemories();
// LangGraph for Python has indexes of the same names.
for (const index of await redisClient.ft._list()) {
  if (/^(checkpoint|store)/.test(index)) {
    await redisClient.ft.dropIndex(index, { DD: true });
  }
}
await redisClient.quit();
console.log(`langchain.js: ${WORDS.length} texts in two stores, checkpoints and memories`);
