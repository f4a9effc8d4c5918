// The frame of the page: login, navigation, the line of health, and the loop that polls.
/** @import { Overview, Session, Shard } from "./api.d.ts" */
import { actionsView } from "./actions.js";
import { Failed, get, post } from "./client.js";
import { h, render, submitted } from "./dom.js";
import * as format from "./format.js";
import { hotView } from "./hot.js";
import { clientsView, configView, slowView } from "./inspect.js";
import { keysView } from "./keys.js";
import { overviewView } from "./overview.js";
import { button, empty, field, problem } from "./parts.js";
import { drawPlan, drawRun, refreshRun } from "./run.js";
import { allNodes, changed, isStale, numberShards, state } from "./state.js";
import { isDark, restoreTheme, toggleTheme } from "./theme.js";

const VIEWS = [overviewView, hotView, slowView, clientsView, configView, keysView, actionsView];
const POLL_MS = 250;
/** After this long without a reply the dashboard's process counts as lost. */
const POLL_TIMEOUT_MS = 4000;

const [top, main, overlay] = ["top", "view", "overlay"].map(
  (id) => /** @type {HTMLElement} */ (document.getElementById(id)),
);

/** The error of the last login or logout. @type {string | null} */
let refusal = null;

function currentView() {
  return VIEWS.find(({ name }) => `#${name}` === location.hash) ?? overviewView;
}

/** @param {Record<string, string>} fields */
async function logIn({ user, password }) {
  refusal = null;
  changed();
  try {
    state.session = await post("login", { user, password });
    main.focus();
  } catch (error) {
    refusal = Failed.from(error).message;
  }
  changed();
}

async function logOut() {
  try {
    await post("logout");
    location.reload();
  } catch (error) {
    refusal = `You are still logged in. ${Failed.from(error).message}`;
    changed();
  }
}

function brand() {
  return h("h1.brand", {}, h("img", { src: "icon.svg", alt: "" }), "Tessera");
}

function loginForm() {
  const user = { name: "user", placeholder: "default", autocomplete: "username" };
  const password = { name: "password", type: "password", autocomplete: "current-password" };
  return h(
    "form.card.login",
    { onsubmit: submitted(logIn), "aria-label": "Login" },
    brand(),
    h("p.muted", {}, "Log in as a user of the cluster. That user's rights apply to all you do."),
    field("User", h("input", user)),
    field("Password", h("input", password)),
    problem(refusal),
    h("button.primary", {}, "Log in"),
  );
}

/** @param {Session} session */
function navigation(session) {
  const links = VIEWS.map((view) => {
    const props = { href: `#${view.name}`, "aria-current": view === currentView() && "page" };
    return h("a", props, view.title);
  });
  return h(
    "header.masthead",
    {},
    button("Skip to the content", () => main.focus(), { class: "skip" }),
    brand(),
    h("nav", { "aria-label": "Views" }, links),
    h("span.who", {}, `${session.user} @ ${session.cluster}`),
    button(isDark() ? "Light" : "Dark", toggleTheme, {
      class: "theme",
      "aria-label": isDark() ? "Light theme" : "Dark theme",
    }),
    session.logged_in && button("Log out", logOut),
  );
}

/** The banner's title and text, and the age of the data. @param {Overview | null} overview */
function loss(overview) {
  const { failure, received } = state;
  const age = (/** @type {number} */ ms) => `The data below is ${format.duration(ms / 1000)} old.`;
  const contact = overview?.last_contact;
  const since = overview && contact ? age(overview.time - contact + Date.now() - received) : "";
  if (failure?.code === "offline") return ["Dashboard lost", failure.message, since];
  if (failure && failure.code !== "unreachable") return ["No overview", failure.message, since];
  return ["Cluster lost", failure?.message ?? overview?.health.text ?? "", since];
}

/** @param {Overview} overview */
function totals(overview) {
  const primaries = overview.shards.map((shard) => shard.nodes[0]);
  const keys = primaries.reduce((sum, node) => sum + (node?.keys ?? 0), 0);
  const clients = allNodes().reduce((sum, node) => sum + node.clients, 0);
  const writes = overview.durable ? "durable writes" : "asynchronous replication";
  return [format.plural(keys, "key"), format.plural(clients, "client"), writes].join("  ·  ");
}

/** The title of the health line, with its text and an aside. */
function health() {
  const { overview } = state;
  if (isStale()) return { tone: "lost", words: loss(overview) };
  if (!overview) return { tone: "", words: ["Connecting…", "", ""] };
  const [tone, title] = {
    ok: ["ok", "Healthy"],
    warning: ["warn", "Warning"],
    down: ["bad", "Down"],
    lost: ["lost", "Cluster lost"],
  }[overview.health.state];
  return { tone, words: [title, overview.health.text, totals(overview)] };
}

function drawFrame() {
  const { session } = state;
  const { tone, words } = health();
  const [title, text, aside] = words;
  const line = h(
    "div.health",
    { class: tone },
    h("p", { role: "status" }, h("strong.status", { class: tone }, title), h("span", {}, text)),
    h("span.aside", {}, aside, isStale() && " Trying again…"),
  );
  if (session?.user) render(top, navigation(session), line, problem(refusal));
  else render(top, null, state.failure && line);
  render(overlay, drawRun(), drawPlan());
  main.classList.toggle("stale", isStale());
  const alarm = tone === "ok" || tone === "" ? "" : `${title} · `;
  const tab = `${alarm}${session?.user ? currentView().title : "Login"} · Tessera`;
  if (document.title !== tab) document.title = tab;
}

function draw() {
  drawFrame();
  const { session, overview } = state;
  const view = currentView();
  if (!session) render(main);
  else if (!session.user) {
    render(main, loginForm());
    if (document.activeElement === document.body) main.querySelector("input")?.focus();
  } else if (!overview) render(main, empty("No data yet."));
  else render(main, h(`div.${view.name}`, { key: view.name }, view.draw(overview)));
}

async function refreshSession() {
  const before = state.session;
  /** @type {Session} */
  const session = await get("session", {}, POLL_TIMEOUT_MS);
  // A login has overtaken this request.
  if (state.session !== before) return;
  if (before?.user && !session.user) location.reload();
  state.session = session;
  changed();
}

async function poll() {
  try {
    // A cluster without a password may come up later, and a restarted server has other options.
    if (!state.session?.user || state.failure) await refreshSession();
    if (state.session?.user) {
      /** @type {Overview} */
      const overview = await get("overview", {}, POLL_TIMEOUT_MS);
      numberShards(overview.shards);
      if (!state.overview) changed();
      state.overview = overview;
      state.received = Date.now();
    }
    state.failure = null;
  } catch (error) {
    state.failure = Failed.from(error);
  }
  if (state.session?.user && state.failure?.code !== "offline") {
    currentView().refresh?.();
    refreshRun();
  }
  if (currentView().live) changed();
  else drawFrame();
}

/** @param {Shard} shard */
function lacksPrimary({ slots, nodes }) {
  return slots.length > 0 && nodes[0]?.state !== "up";
}

async function keepPolling() {
  try {
    if (!document.hidden) await poll();
  } finally {
    const awaitsFailover = !isStale() && state.overview?.shards.some(lacksPrimary);
    const waits = state.failure !== null || !state.session?.user;
    setTimeout(keepPolling, POLL_MS * (waits ? 4 : awaitsFailover ? 0.5 : 1));
  }
}

let drawPending = false;

function drawSoon() {
  if (drawPending) return;
  drawPending = true;
  requestAnimationFrame(() => {
    drawPending = false;
    draw();
  });
}

addEventListener("changed", drawSoon);
addEventListener("resize", drawSoon);
addEventListener("hashchange", () => {
  if (state.overview) currentView().refresh?.();
  scrollTo(0, 0);
  drawSoon();
});
restoreTheme();
void keepPolling();
