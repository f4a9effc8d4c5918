// Valkey GLIDE's search API, with its standalone client or its cluster client.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { URL } from "node:url";
import { GlideClient, GlideClusterClient, GlideFt, GlideJson } from "@valkey/valkey-glide";

const ITEMS = 30;

const { hostname, port } = new URL(String(process.env.SERVER_URL));
// The default of 250 ms is too short for a debug build on a busy machine.
const settings = { addresses: [{ host: hostname, port: Number(port) }], requestTimeout: 60_000 };
const client = process.env.SERVER_IS_CLUSTER
  ? await GlideClusterClient.createClient(settings)
  : await GlideClient.createClient(settings);

/** @param {number} number */
const vector = (number) => Buffer.from(new Float32Array([number, 0]).buffer);

/** @param {{key: unknown, value: unknown}[]} pairs */
const object = (pairs) => Object.fromEntries(pairs.map(({ key, value }) => [key, value]));

/**
 * @param {string} query
 * @param {import("@valkey/valkey-glide").FtSearchOptions} options
 */
async function search(query, options) {
  const [total, documents = []] = await GlideFt.search(client, "glide", query, options);
  return { total, keys: documents.map((document) => document.key), documents };
}

async function create() {
  const attributes = /** @type {const} */ ({
    algorithm: "HNSW",
    dimensions: 2,
    distanceMetric: "L2",
  });
  await GlideFt.create(
    client,
    "glide",
    [
      { type: "TEXT", name: "title", nosuffixtrie: true },
      { type: "TAG", name: "color" },
      { type: "NUMERIC", name: "n", sortable: true },
      { type: "VECTOR", name: "vec", alias: "v", attributes },
    ],
    { dataType: "HASH", prefixes: ["glide:"], noStopWords: true, withOffsets: true },
  );
  for (let n = 0; n < ITEMS; n += 1) {
    const title = n % 10 ? "warm socks" : "the running shoes";
    const color = ["red", "green", "blue"][n % 3];
    await client.hset(`glide:${n}`, { title, color, n: String(n), vec: vector(n) });
  }
}

async function checkSearch() {
  const params = [{ key: "q", value: vector(7) }];
  const returnFields = [{ fieldIdentifier: "n", alias: "number" }, { fieldIdentifier: "d" }];
  const nearest = await search("@color:{red}=>[KNN 2 @v $q AS d]", { params, returnFields });
  assert.deepEqual(nearest.keys, ["glide:6", "glide:9"]);
  assert.deepEqual(object(nearest.documents[1].value), { d: "4", number: "9" });

  const exact = /** @type {const} */ ({ shardScope: "ALLSHARDS", consistency: "CONSISTENT" });
  const limit = { offset: 1, count: 2 };
  const page = await search("the run", { ...exact, sortby: "n", nocontent: true, limit });
  assert.deepEqual([page.total, page.keys], [3, ["glide:10", "glide:20"]]);
  assert.equal((await search("socks", { count: true })).total, 27);
  assert.equal((await search("shoes the", { inorder: true, slop: 1, verbatim: true })).total, 0);
  const keyed = await search("@n:[4 4]", { sortby: "n", withsortkeys: true, nocontent: true });
  assert.deepEqual(keyed.documents, [{ key: "glide:4", value: ["#4", []] }]);
}

async function checkAggregate() {
  const reducers = [{ function: "SUM", args: ["@twice"], name: "sum" }];
  const rows = await GlideFt.aggregate(client, "glide", "@n:[0 $last]", {
    params: [{ key: "last", value: "5" }],
    loadFields: ["@n", "@color"],
    clauses: [
      { type: "APPLY", expression: "@n * 2", name: "twice" },
      { type: "FILTER", expression: "@color != 'blue'" },
      { type: "GROUPBY", properties: ["@color"], reducers },
      { type: "LIMIT", offset: 0, count: 5 },
    ],
  });
  assert.deepEqual(rows.map(object), [
    { color: "green", sum: "10" },
    { color: "red", sum: "6" },
  ]);
}

async function checkProfiles() {
  // A vector is no text, which GLIDE expects by default.
  const brief = { limited: true, returnFields: [{ fieldIdentifier: "color" }] };
  const [[total], work] = await GlideFt.profileSearch(client, "glide", "shoes", brief);
  assert.deepEqual([total, work["Documents loaded"]], [3, 3]);
  const options = { loadFields: ["@color"] };
  const [rows, figures] = await GlideFt.profileAggregate(client, "glide", "@n:[0 0]", options);
  assert.deepEqual([rows.map(object), figures.Results], [[{ color: "red" }], 1]);
}

async function checkJson() {
  const options = { dataType: /** @type {const} */ ("JSON"), prefixes: ["glide-json:"] };
  await GlideFt.create(client, "glide-json", [{ type: "TAG", name: "$.t", alias: "t" }], options);
  await GlideJson.set(client, "glide-json:1", "$", '{"t":"x"}');
  const [, [found]] = await GlideFt.search(client, "glide-json", "@t:{x}");
  assert.deepEqual(object(found.value), { $: '{"t":"x"}' });
  await GlideFt.dropindex(client, "glide-json");
}

async function checkCatalog() {
  await GlideFt.aliasadd(client, "glide", "glide-a");
  await GlideFt.aliasupdate(client, "glide-b", "glide");
  await GlideFt.aliasdel(client, "glide-a");
  assert.equal(object(await GlideFt.aliaslist(client))["glide-b"], "glide");
  assert.equal((await GlideFt.info(client, "glide-b")).num_docs, ITEMS);
  const whole = await GlideFt.info(client, "glide", { scope: "PRIMARY", shardScope: "ALLSHARDS" });
  assert.equal(whole.index_name, "glide");
  assert.match(String(await GlideFt.explain(client, "glide", "@n:[1 2]")), /^NUMERIC/);
  assert.match(String(await GlideFt.explaincli(client, "glide", "@n:[1 2]")), /^NUMERIC/);
  assert.ok((await GlideFt.list(client)).includes("glide"));
  await GlideFt.dropindex(client, "glide");
  await assert.rejects(GlideFt.info(client, "glide"), /not found/);
}

await create();
await checkSearch();
await checkAggregate();
await checkProfiles();
await checkJson();
await checkCatalog();
await client.del(["glide-json:1", ...Array.from({ length: ITEMS }, (_, n) => `glide:${n}`)]);
client.close();
console.log(`glide: ${ITEMS} items, searched and aggregated`);
