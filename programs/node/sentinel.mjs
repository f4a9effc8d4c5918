// Writes through the Sentinels on these ports, until it reads the key that is set after a failover.
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";

const sentinels = process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const primary = new Redis({ sentinels, name: "shard", maxRetriesPerRequest: null });
// Connections to the dead primary are refused, and the client asks the Sentinels again.
primary.on("error", () => {});

while ((await primary.get("after")) === null) {
  await primary.incr("ioredis");
  await sleep(20);
}
await primary.incr("ioredis");
primary.disconnect();
