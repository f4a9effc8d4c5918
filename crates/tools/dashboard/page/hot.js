// Hot slots and hot keys.
/** @import { HotKeys, Slots } from "./api.d.ts" */
/** @import { View } from "./state.js" */
import { post, Resource } from "./client.js";
import { h, submitted } from "./dom.js";
import * as format from "./format.js";
import { showKey } from "./keys.js";
import { describeLoad, Mosaic, NO_LOAD, slots, SLOTS_AGE_MS } from "./mosaic.js";
import { bar, binary, card, empty, loaded, prose, select, table } from "./parts.js";

const mosaic = new Mosaic("Load");
let seconds = "3";
/** @type {Resource<HotKeys>} */
const hotKeys = new Resource(() => post("hot-keys", { seconds: Number(seconds) }));

/** @param {Slots} reply */
function slotTable({ hot, load }) {
  if (load === null) return empty(prose(NO_LOAD));
  if (hot.length === 0) return empty("No load so far. It is measured every five seconds.");
  return table(
    "Slots by load",
    [
      { title: "Slot", cell: (row) => String(row.slot) },
      { title: "Node", cell: (row) => row.node },
      { title: "Keys", kind: "number", cell: (row) => format.count(row.keys) },
      { title: "Load", kind: "number", cell: (row) => describeLoad(row.load) },
      {
        title: "Share of all load",
        kind: "number",
        cell: (row) => bar(row.share / hot[0].share, `${row.share.toFixed(1)} %`),
      },
    ],
    hot,
    (row) => ({ key: row.slot }),
  );
}

/** @param {HotKeys} reply */
function keyTable({ keys, seconds }) {
  if (keys.length === 0) return empty(`No key was seen in ${seconds} s.`);
  return table(
    "Keys by load",
    [
      {
        title: "Key",
        kind: "data",
        cell: (key) =>
          h("a", { href: "#keys", onclick: () => showKey(key, "0") }, binary(key.name)),
      },
      { title: "Slot", kind: "number", cell: (key) => String(key.slot) },
      { title: "Node", cell: (key) => key.node },
      {
        title: "Network",
        kind: "number",
        cell: (key) => format.bytes(key.network),
        order: (key) => key.network,
      },
      {
        title: "Processor",
        kind: "number",
        cell: (key) => bar(key.cpu / keys[0].cpu, format.micros(key.cpu)),
        order: (key) => key.cpu,
      },
    ],
    keys,
  );
}

function keyCard() {
  const onsubmit = submitted((fields) => {
    seconds = fields.seconds;
    if (!hotKeys.loading) void hotKeys.replace();
  });
  const periods = ["1", "3", "10"].map((n) => [n, `for ${n} s`]);
  const form = h(
    "form.tools",
    { onsubmit },
    select({ name: "seconds", "aria-label": "Length of the sample" }, periods, seconds),
    h("button.primary", { "aria-disabled": hotKeys.loading && "true" }, "Sample"),
  );
  if (hotKeys.loading) return card("Hot keys", form, empty(`Sampling for ${seconds} s…`));
  if (hotKeys.data || hotKeys.error) return card("Hot keys", form, loaded(hotKeys, keyTable));
  return card("Hot keys", form, empty("A sample shows the keys that cost the primaries most."));
}

/** @type {View} */
export const hotView = {
  name: "hot",
  title: "Hot spots",
  live: true,
  refresh: () => slots.keepFresh(SLOTS_AGE_MS),
  draw: (overview) => [
    h("div.column", {}, mosaic.draw(overview)),
    h("div.column", {}, keyCard(), card("Hot slots", null, loaded(slots, slotTable))),
  ],
};
