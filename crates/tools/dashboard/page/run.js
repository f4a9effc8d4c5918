// An action's way: its plan in a dialog, then its progress in a panel beside every view.
/** @import { Action, Plan, Run } from "./api.d.ts" */
import { Failed, get, post, Resource } from "./client.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { button, empty, problem, prose, scrolling, status, table } from "./parts.js";
import { changed, isStale, state } from "./state.js";

/** The action in the dialog. @type {Action | null} */
let proposed = null;
/** @type {Resource<Plan>} */
const plan = new Resource(() => post("plan", proposed ?? {}));
let starting = false;

/** @type {Resource<Run | null>} */
const run = new Resource(() => get("run"));
/**
 * The start time of the run in the panel. One that ended before the page was loaded is not shown.
 * @type {number | null}
 */
let watched = null;
let stopping = false;

/** @param {Action["kind"]} kind */
export function isOn(kind) {
  return Boolean(state.session?.actions.includes(kind)) && !state.overview?.standalone;
}

/** Opens the dialog with the plan of an action. @param {Action} action */
export function propose(action) {
  proposed = action;
  void plan.replace();
  dialog()?.showModal();
}

function dialog() {
  return document.querySelector("dialog");
}

/** @param {Plan} confirmed */
async function start({ id }) {
  if (starting) return;
  starting = true;
  try {
    await post("run", { plan: id });
    stopping = false;
    await run.replace();
    watched = run.data?.started ?? null;
    dialog()?.close();
  } catch (error) {
    plan.error = Failed.from(error).message;
  }
  starting = false;
  changed();
}

async function stop() {
  try {
    await post("stop");
    stopping = true;
  } catch (error) {
    run.error = Failed.from(error).message;
  }
  changed();
}

/** @param {Plan} shown */
function planBody({ steps, nodes, warnings }) {
  const change = (/** @type {Plan["nodes"][number]} */ node) => {
    const gain = node.slots_after - node.slots_before;
    return gain === 0 ? "" : `${gain > 0 ? "+" : "−"}${format.count(Math.abs(gain))}`;
  };
  const items = steps.map((step) => h("li", {}, prose(step)));
  return [
    ...warnings.map((warning) => h("p.note.warn", {}, prose(warning))),
    steps.length > 0 ? scrolling("Steps", h("ol", {}, items)) : empty("There is nothing to do."),
    nodes.length > 0 &&
      table(
        "Slots of the primaries",
        [
          { title: "Primary", cell: (node) => node.address },
          { title: "Slots now", kind: "number", cell: (node) => format.count(node.slots_before) },
          { title: "Afterwards", kind: "number", cell: (node) => format.count(node.slots_after) },
          { title: "Change", kind: "number", cell: change },
        ],
        nodes,
      ),
  ];
}

export function drawPlan() {
  const { data, error, loading } = plan;
  const runnable = data !== null && data.steps.length > 0 && error === null;
  return h(
    "dialog",
    { "aria-labelledby": "plan-title" },
    h("h2", { id: "plan-title" }, data?.title ?? "Plan"),
    h("div.plan", { "aria-live": "polite" }, loading && empty("Planning…"), data && planBody(data)),
    problem(error),
    h(
      "footer",
      {},
      h("span.muted", {}, "Nothing has changed yet."),
      button("Cancel", () => dialog()?.close()),
      runnable && button("Run this plan", () => start(data), { class: "primary" }),
    ),
  );
}

export function refreshRun() {
  if (state.session?.actions.length === 0) return;
  const running = run.data?.state === "running";
  if (running) watched = run.data?.started ?? null;
  run.keepFresh(running ? 400 : 5000);
}

export function drawRun() {
  const { data, error } = run;
  if (!data || data.started !== watched) return null;
  const running = data.state === "running";
  const percent = data.progress === null ? "" : ` ${Math.floor(data.progress * 100)} %`;
  const elapsed = format.duration(((state.overview?.time ?? 0) - data.started) / 1000);
  const outcome = {
    running: h("span.muted", {}, stopping ? "Stopping" : "Running"),
    done: status("ok", "Done"),
    failed: status("bad", "Failed"),
  }[data.state];
  const dismiss = () => {
    watched = null;
    changed();
  };
  return h(
    "section.card.run",
    { "aria-label": "Progress" },
    h("header", {}, h("h2", {}, data.title), h("span", { role: "status" }, outcome)),
    running && h("progress", { value: data.progress, "aria-label": data.title }),
    problem(data.error ?? (isStale() ? null : error)),
    data.lines.length > 0 && scrolling("Report", h("pre", {}, data.lines.join("\n"))),
    h(
      "footer",
      {},
      h("span.muted", {}, running && `${elapsed}${percent && ","}${percent}`),
      running ? button("Stop after this step", stop) : button("Close", dismiss),
    ),
  );
}
