// Redis OM for Node: every type of field and condition, on hashes and JSON.

import assert from "node:assert/strict";
import { Repository, Schema } from "redis-om";
import { createClient } from "redis4";

const client = createClient({ url: process.env.SERVER_URL });
await client.connect();

/** @type {import("redis-om").SchemaDefinition} */
const FIELDS = {
  mail: { type: "string" },
  age: { type: "number", sortable: true },
  isActive: { type: "boolean" },
  skills: { type: "string[]" },
  motto: { type: "text" },
  joined: { type: "date" },
  home: { type: "point" },
};

const PEOPLE = ["ada", "bob", "cyd"].map((name, at) => ({
  mail: `${name}@example.com`,
  age: 30 + 10 * at,
  isActive: at !== 1,
  skills: ["c++", `skill ${at}`],
  motto: ["running is fun", "he runs fast", "sit still"][at],
  joined: new Date(Date.UTC(2020 + at, 0)),
  home: { longitude: 10 + at, latitude: 50 },
}));

/** @param {"HASH" | "JSON"} dataStructure */
async function check(dataStructure) {
  const name = `om-${dataStructure}`;
  const people = new Repository(new Schema(name, FIELDS, { dataStructure }), client);
  // This first drops the index, and must recognize the error.
  await people.createIndex();
  for (const person of PEOPLE) {
    await people.save(person.mail.slice(0, 3), person);
  }
  /** @param {string} field */
  const where = (field) => people.search().where(field);
  /** @type {[import("redis-om").AbstractSearch, string][]} */
  const cases = [
    [where("mail").eq("bob@example.com"), "bob"],
    [where("age").between(35, 50).and("isActive").true(), "cyd"],
    [where("age").lt(40).or("age").gte(50), "ada cyd"],
    [where("age").not.eq(40), "ada cyd"],
    [where("skills").contains("c++").and("skills").containOneOf("skill 0", "x"), "ada"],
    [where("motto").matches("run"), "ada bob"],
    [where("motto").matchesExactly("runs fast"), "bob"],
    [where("motto").match("stil", { fuzzyMatching: true }), "cyd"],
    [where("joined").after(new Date(Date.UTC(2020, 5))), "bob cyd"],
    [where("home").inRadius((circle) => circle.origin(11, 50).radius(5).kilometers), "bob"],
    [people.searchRaw("@age:[50 +inf]"), "cyd"],
  ];
  for (const [search, expected] of cases) {
    assert.equal((await search.sortAscending("age").return.allIds()).join(" "), expected);
  }
  assert.equal(await people.search().return.count(), 3);
  assert.equal((await people.search().return.max("age"))?.mail, "cyd@example.com");
  const [second] = await people.search().sortDescending("age").return.page(1, 1);
  assert.deepEqual(Object.fromEntries(Object.entries(second)), PEOPLE[1]);
  assert.equal((await people.search().return.all({ pageSize: 2 })).length, 3);

  await people.remove("bob");
  const changed = new Schema(name, FIELDS, { dataStructure, useStopWords: "OFF" });
  await new Repository(changed, client).createIndex();
  assert.deepEqual(await people.searchRaw("is").return.allIds(), ["ada"]);
  await people.dropIndex();
  await people.dropIndex();
}

await check("HASH");
await check("JSON");
await client.quit();
console.log(`redis-om for Node: ${PEOPLE.length} people as hashes and as JSON`);
