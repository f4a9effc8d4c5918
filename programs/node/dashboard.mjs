// Drives the dashboard of a new cluster in Chromium.
//
//     node dashboard.mjs TESSERA PORT
//
// The nodes take PORT and the five ports after it, the dashboard PORT + 50. The steps run in order,
// and each leaves the cluster healthy for the next. A failure prints the text of the page.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { chromium } from "playwright-core";

const PASSWORD = "open sesame";
const TIMEOUT_MS = 120_000;
const SCRIPT = `<img src=x onerror="alert(1)"><script>alert(2)</script>`;

const tessera = process.argv[2];
const port = Number(process.argv[3]);
const seed = `127.0.0.1:${port}`;
const listen = `127.0.0.1:${port + 50}`;
// On a busy disk a node's fsync can take seconds, and the node would count as silent.
const scratch = await mkdtemp("/dev/shm/dashboard-");
const dir = ["--dir", `${scratch}/cluster`];
const exec = promisify(execFile);
/** @type {import("node:child_process").ChildProcess[]} */
const children = [];

/**
 * Starts a process, and waits until it prints `ready`.
 * @param {string[]} args @param {string} ready
 */
async function start(args, ready) {
  const child = spawn(tessera, args, { cwd: scratch });
  children.push(child);
  let printed = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => (printed += text));
  await until(`${args[0]} is ready`, async () => {
    assert.equal(child.exitCode, null, printed);
    return printed.includes(ready);
  });
  return child;
}

/** @param {import("node:child_process").ChildProcess} child */
async function end(child) {
  if (child.exitCode === null && child.kill() && child.signalCode === null)
    await once(child, "exit");
}

/** @param {string} what @param {() => Promise<boolean>} holds */
async function until(what, holds) {
  const deadline = Date.now() + TIMEOUT_MS;
  while (!(await holds())) {
    assert(Date.now() < deadline, `timeout: ${what}`);
    await sleep(50);
  }
}

/** @param {string[]} args */
async function run(...args) {
  const env = { ...process.env, REDISCLI_AUTH: PASSWORD };
  return (await exec(tessera, args, { env, timeout: TIMEOUT_MS })).stdout;
}

/** @param {string[]} command */
const send = (...command) => run("cli", "-e", "-c", "-p", String(port), ...command);
/** @param {string} address */
const roleAt = async (address) =>
  (await run("cli", "-u", `redis://${address}`, "role")).split("\n")[0];

/**
 * Waits until gossip has told all six nodes that `address` is a replica, which can take seconds.
 * Until then, a node may report a change between the making of a plan and its run.
 * @param {string} address
 */
async function awaitKnownAsReplica(address) {
  for (let node = port; node < port + 6; node++) {
    await until(`${node} knows that ${address} is a replica`, async () => {
      const lines = (await run("cli", "-p", String(node), "cluster", "nodes")).split("\n");
      return lines.some((line) => line.includes(` ${address}@`) && line.includes("slave"));
    });
  }
}

const executablePath = (await exec("sh", ["-c", "command -v chromium"])).stdout.trim();
// Without a graphics card Chromium would emulate one, which costs more than drawing without it.
const args = ["--disable-gpu", "--disable-software-rasterizer"];
const browser = await chromium.launch({ executablePath, args });
const page = await browser.newPage({ viewport: { width: 1280, height: 720 } });
page.setDefaultTimeout(TIMEOUT_MS);

/** Dialogs, exceptions and violations of the content security policy. @type {string[]} */
const incidents = [];
page.on("pageerror", (error) => incidents.push(String(error.stack)));
page.on("dialog", (dialog) => {
  incidents.push(`dialog: ${dialog.message()}`);
  void dialog.dismiss();
});
page.on("console", (message) => {
  if (/Content.Security.Policy/i.test(message.text())) incidents.push(message.text());
});

/** @param {string} name */
const button = (name) => page.getByRole("button", { name, exact: true });
/** @param {string} name */
const card = (name) => page.getByRole("region", { name, exact: true });
/** @param {string} name */
const open = (name) => page.getByRole("link", { name, exact: true }).click();
/** @param {string} title */
const health = (title) => page.locator(".health").getByText(title, { exact: true }).waitFor();
/** @param {string} address */
const row = (address) => card("Shards").getByRole("row").filter({ hasText: address });
/** @param {string} address @param {string | RegExp} name */
const cell = (address, name) => row(address).getByRole("cell", { name, exact: true });
/** The primary and the replica of the last shard. */
const lastShard = () => page.locator(".shards tbody").last().locator(".address").allInnerTexts();

async function runPlan() {
  await button("Run this plan").click();
  await card("Progress")
    .getByText(/^(Done|Failed)$/)
    .waitFor();
  assert.equal(await card("Progress").getByRole("status").innerText(), "Done");
  await button("Close").click();
}

/** @param {string} password */
async function logIn(password) {
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

async function nothingShowsBeforeTheLogin() {
  await page.goto(`http://${listen}/`);
  await page.locator("input[name=user]:focus").waitFor();
  await logIn("wrong");
  await page.getByRole("alert").waitFor();
  assert.doesNotMatch(await page.content(), new RegExp(`${port}|Shards`));
  assert.equal((await page.request.get(`http://${listen}/api/overview`)).status(), 401);

  await logIn(PASSWORD);
  await card("Shards").getByText("6 of 6 nodes up").waitFor();
  await health("Healthy");
  assert.equal(await page.evaluate("document.cookie"), "");
}

async function theKeyboardReachesTheSlots() {
  // The login has left the focus at the start of the view.
  await page.keyboard.press("Tab");
  await page.keyboard.press("ArrowRight");
  assert(await page.getByRole("radio", { name: "Keys" }).isChecked());
  await page.keyboard.press("Tab");
  await page.keyboard.press("End");
  await card("Slots").getByText("Slot 16383").waitFor();
  await card("Slots").getByText("0 keys", { exact: true }).waitFor();

  // An update keeps the focus and the selection.
  const address = (await lastShard())[0];
  await cell(address, address).selectText();
  await page.getByRole("application").focus();
  await send("set", "{hia}", "in slot 16383");
  await page.keyboard.press("End");
  await card("Slots").getByText("1 key", { exact: true }).waitFor();
  assert.equal(await page.evaluate("document.activeElement.tagName"), "CANVAS");
  assert.equal(await page.evaluate("getSelection().toString().trim()"), address);
}

async function scriptsStayText() {
  await send("config", "set", "slowlog-log-slower-than", "0");
  await send("echo", SCRIPT);
  await send("config", "set", "slowlog-log-slower-than", "12345");
  await send("hset", SCRIPT, `field ${SCRIPT}`, `value ${SCRIPT}`);

  await open("Slow commands");
  await page.getByText(`echo ${SCRIPT}`).waitFor();
  assert.equal(await page.locator("main img, main script").count(), 0);
  await open("Keys");
  await button(SCRIPT).click();
  await card("Value").getByRole("heading", { name: SCRIPT }).waitFor();
  const cells = await card("Value").getByRole("cell").allInnerTexts();
  assert.deepEqual(cells, [`field ${SCRIPT}`, `value ${SCRIPT}`]);
  assert.equal(await page.locator("main img, main script").count(), 0);
}

async function theOtherViewsShowTheCluster() {
  await send("rpush", "long", ...Array.from({ length: 600 }, (_, at) => `element-${at}.`));
  await page.getByLabel("Pattern").fill("lon?");
  await page.keyboard.press("Enter");
  await button("long").click();
  await card("Value").getByText("element-0.").waitFor();
  const shown = await card("Value").locator("tbody tr").count();
  await button("Next page of the value").click();
  await card("Value").getByText(`element-${shown}.`).waitFor();

  await open("Configuration");
  await page.getByRole("row", { name: /slowlog-log-slower-than.*12345/ }).waitFor();
  await open("Clients");
  await page.getByRole("cell", { name: seed }).first().waitFor();
  await open("Overview");
}

async function aKilledPrimaryIsReplaced() {
  await health("Healthy");
  const [primary, replica] = await lastShard();
  const info = await run("cli", "-u", `redis://${primary}`, "info", "server");
  process.kill(Number(info.match(/process_id:(\d+)/)?.[1]), "SIGKILL");
  await row(primary)
    .getByText(/^(failed|no answer)$/)
    .waitFor();
  await cell(replica, /^primary( votes)?$/).waitFor();
  await card("Events").getByText(replica).first().waitFor();

  await run("up", ...dir, "start", primary.split(":")[1]);
  await cell(primary, /^replica( votes)?$/).waitFor();
  await cell(primary, "in sync").waitFor();
  await health("Healthy");
  await awaitKnownAsReplica(primary);
}

async function aFailoverAsksFirst() {
  const [primary, replica] = await lastShard();
  await button(`Promote ${replica}`).press("Enter");
  await button("Run this plan").waitFor();
  await page.keyboard.press("Escape");
  assert.equal(await roleAt(replica), "slave");

  // The focus is back on the button.
  await page.keyboard.press("Enter");
  await runPlan();
  assert.equal(await roleAt(replica), "master");
  await cell(replica, /^primary( votes)?$/).waitFor();
  await health("Healthy");
  // The shard keeps its number.
  await row(replica).locator(".tile").getByText("3", { exact: true }).waitFor();
  await awaitKnownAsReplica(primary);
}

async function aRebalanceEvensTheSlots() {
  const [primary] = await lastShard();
  const from = await run("cli", "-u", `redis://${primary}`, "cluster", "myid");
  const to = await send("cluster", "myid");
  const ends = ["--cluster-from", from.trim(), "--cluster-to", to.trim()];
  const how = ["--cluster-slots", "140", "--cluster-use-atomic-slot-migration", "--cluster-yes"];
  await run("cluster", "reshard", seed, ...ends, ...how);
  await row(seed)
    .getByText(/5,60\d slots/)
    .waitFor();

  await open("Actions");
  await card("Rebalance").getByRole("button").click();
  await page
    .getByRole("dialog")
    .getByRole("row", { name: /5,60\d 5,46\d/ })
    .waitFor();
  await runPlan();
  await open("Overview");
  const even = card("Shards").getByText(/5,46\d slots/);
  await until("three even shards", async () => (await even.count()) === 3);
}

async function hostsAndLoadAreShown() {
  await card("Hosts").getByText(`${seed} primary`).waitFor();
  await card("Hosts").getByText("is needed").waitFor();
  await card("Hosts").getByText("No backup is recorded").waitFor();
  await run("cluster", "backup", seed, `${scratch}/backup`);
  await card("Hosts")
    .getByText(/Last backup .* ago/)
    .waitFor();
  await send("setrange", "{hia}large", "3000000", "x");
  await card("Shards")
    .getByText(/^[23]\.?\d* MiB, .* accesses\/s$/)
    .waitFor();
}

async function aLogoutLeavesNothing() {
  await button("Log out").click();
  await button("Log in").waitFor();
  assert.doesNotMatch(await page.content(), new RegExp(`${port}|Shards`));
  await logIn(PASSWORD);
  await card("Shards").waitFor();
}

async function lossesAreAnnounced() {
  const [up, dashboard] = children;
  await end(up);
  await health("Cluster lost");
  await page.locator("main.stale").getByText(seed).first().waitFor();
  await end(dashboard);
  await health("Dashboard lost");
}

/** This step has a cluster of its own. */
async function autopilotResizesAndDrains() {
  const shape = ["--autopilot", "--masters", "3", "--replicas", "0"];
  await start(["up", "--dir", `${scratch}/auto`, "--port", String(port), ...shape], "Ctrl-C");
  await start(["dashboard", seed, "--listen", listen, "--allow-actions"], listen);
  await page.goto(`http://${listen}/`);
  await open("Actions");
  await card("Remove a node").getByRole("combobox").selectOption({ index: 1 });
  await card("Remove a node").getByRole("button").click();
  await page.getByRole("dialog").getByText("Autopilot undoes this").waitFor();
  await page.keyboard.press("Escape");

  await card("Resize").getByLabel("Shards").fill("2");
  await card("Resize").getByLabel("Replicas of each").fill("0");
  await card("Resize").getByRole("button").click();
  await runPlan();
  const spare = card("Drain").getByRole("option", { name: /\(spare\)/ });
  await spare.waitFor({ state: "attached" });
  await card("Drain")
    .getByRole("combobox")
    .selectOption(await spare.getAttribute("value"));
  await card("Drain").getByRole("button").click();
  await runPlan();
  await open("Overview");
  await card("Autopilot").getByText("is drained").waitFor();
}

try {
  await start(["up", ...dir, "--port", String(port), "--password", PASSWORD], "Ctrl-C");
  await start(["dashboard", seed, "--listen", listen, "--allow-actions"], listen);
  for (const step of [
    nothingShowsBeforeTheLogin,
    theKeyboardReachesTheSlots,
    scriptsStayText,
    theOtherViewsShowTheCluster,
    hostsAndLoadAreShown,
    aKilledPrimaryIsReplaced,
    aFailoverAsksFirst,
    aRebalanceEvensTheSlots,
    aLogoutLeavesNothing,
    lossesAreAnnounced,
    autopilotResizesAndDrains,
  ]) {
    const began = Date.now();
    await step();
    assert.deepEqual(incidents, []);
    console.log(`${step.name}: ${Date.now() - began} ms`);
  }
  console.log("dashboard: all steps passed in Chromium");
} catch (error) {
  console.error(incidents, await page.locator("body").innerText());
  throw error;
} finally {
  await browser.close();
  await Promise.all(children.map(end));
  await rm(scratch, { recursive: true });
}
