// The card with the mosaic of slots: its modes, legend, tooltip and keys.
/** @import { Overview, Slots } from "./api.d.ts" */
import { get, Resource } from "./client.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { card, choice, gaps, problem, prose } from "./parts.js";
import { changed, numberOf, slotCount } from "./state.js";
import { css, isDark, palette, shardColour } from "./theme.js";
import { isServed, movingSlots, paint, PLACES, SIDE, slotAt, SLOTS } from "./tiles.js";

/** @type {Resource<Slots>} */
export const slots = new Resource(() => get("slots"));
export const SLOTS_AGE_MS = 5000;
export const NO_LOAD = "No node measures load. `cluster-slot-stats-enabled yes` turns that on.";

/** @param {number} load */
export function describeLoad(load) {
  if (slots.data?.load_unit === "usec") return `${format.micros(load)} of processor a second`;
  return `${format.compact(load)} key accesses a second`;
}

/** With more shards the legend refers to the table. */
const LEGEND_SHARDS = 8;

/** @type {Record<string, [number, number] | undefined>} */
const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

/** @param {Overview} overview @param {number} slot */
function ownerOf(overview, slot) {
  const holds = (/** @type {number[]} */ [first, last]) => first <= slot && slot <= last;
  return overview.shards.find((shard) => shard.slots.some(holds));
}

export class Mosaic {
  /** The slot under the pointer or the keyboard's cursor. @type {number | null} */
  #slot = null;
  /** All that the canvas was last painted from. @type {unknown[]} */
  #painted = [];

  /** @param {string} mode Owner, Keys or Load. */
  constructor(mode) {
    this.mode = mode;
  }

  refresh() {
    if (this.mode !== "Owner") slots.keepFresh(SLOTS_AGE_MS);
  }

  #values() {
    if (this.mode === "Owner") return null;
    return (this.mode === "Keys" ? slots.data?.keys : slots.data?.load) ?? null;
  }

  /** @param {number | null} slot */
  #point(slot) {
    this.#slot = slot;
    changed();
  }

  /** @param {KeyboardEvent} event @param {Overview} overview */
  #press(event, overview) {
    const slot = this.#slot ?? 0;
    const [x, y] = PLACES[slot];
    const arrow = ARROWS[event.key];
    const step = event.shiftKey ? 8 : 1;
    const starts = overview.shards.flatMap((shard) => shard.slots.map(([first]) => first));
    if (arrow) this.#point(slotAt(x + arrow[0] * step, y + arrow[1] * step));
    else if (event.key === "Home") this.#point(0);
    else if (event.key === "End") this.#point(SLOTS - 1);
    else if (event.key === "PageUp") this.#point(Math.max(0, ...starts.filter((s) => s < slot)));
    else if (event.key === "PageDown") {
      this.#point(Math.min(SLOTS - 1, ...starts.filter((s) => s > slot)));
    } else if (event.key === "Escape") this.#point(null);
    else return;
    event.preventDefault();
  }

  /** @param {HTMLCanvasElement} canvas @param {Overview} overview */
  #paintIfChanged(canvas, overview) {
    const size = Math.round(canvas.clientWidth * devicePixelRatio);
    const shards = overview.shards.map((shard) => [numberOf(shard), isServed(shard), shard.slots]);
    const layout = JSON.stringify([shards, overview.moving]);
    const inputs = [canvas, size, layout, isDark(), this.#values()];
    if (size === 0 || inputs.every((input, at) => input === this.#painted[at])) return;
    this.#painted = inputs;
    canvas.width = canvas.height = size;
    paint(canvas, overview, this.#values());
  }

  /** @param {Overview} overview @param {number} slot */
  #tooltip(overview, slot) {
    const [x, y] = PLACES[slot];
    const shard = ownerOf(overview, slot);
    const { keys, load } = (this.mode !== "Owner" && slots.data) || {};
    const lines = [
      shard ? `Shard ${numberOf(shard)}, ${shard.nodes[0]?.address}` : "No owner",
      !isServed(shard) && "Not served",
      movingSlots(overview)[slot] === 1 && "Moving",
      keys && format.plural(keys[slot], "key"),
      load && describeLoad(load[slot]),
    ];
    const side = `${x < SIDE / 2 ? "right" : "left"} ${y < SIDE / 2 ? "below" : "above"}`;
    const text = lines.map((line) => line && h("div", {}, line));
    return h(
      "div.cursor",
      { css: { left: `${(100 * x) / SIDE}%`, top: `${(100 * y) / SIDE}%` } },
      h("div.tooltip", { class: side }, h("strong", {}, `Slot ${slot}`), text),
    );
  }

  /** @param {Overview} overview */
  #legend(overview) {
    /** @param {string} kind @param {string} text @param {Record<string, string>} [css] */
    const entry = (kind, text, css) => h("li", {}, h(`span.swatch.${kind}`, { css }), text);
    const serving = overview.shards.filter((shard) => shard.slots.length > 0);
    const served = serving.filter(isServed).reduce((sum, shard) => sum + slotCount(shard), 0);
    const values = this.#values();
    let entries;
    if (values) {
      const most = Math.max(...values);
      const stops = palette().heat.map((stop) => css(stop));
      const ramp = h("span.ramp", { css: { background: `linear-gradient(90deg, ${stops})` } });
      const top = this.mode === "Keys" ? format.plural(most, "key") : `${format.micros(most)}/s`;
      entries = [entry("none", "none"), h("li", {}, "little", ramp, `${top} (log scale)`)];
    } else if (this.mode !== "Owner") {
      const why = this.mode === "Load" ? NO_LOAD : "No node counts the keys of slots.";
      entries = [h("li", {}, h("span", {}, prose(slots.data ? why : "Loading…")))];
    } else if (serving.length > LEGEND_SHARDS) {
      entries = [h("li", {}, `${serving.length} shards, by number`)];
    } else {
      entries = serving.map((shard) => {
        const number = numberOf(shard);
        const tile = h("span.tile", { css: { background: css(shardColour(number)) } }, `${number}`);
        return h("li", {}, tile, shard.nodes[0]?.address);
      });
    }
    return h(
      "ul.legend",
      { "aria-label": "Legend" },
      entries,
      overview.moving.length > 0 && entry("moving", "moving"),
      served < SLOTS && entry("unserved", `${format.count(SLOTS - served)} not served`),
    );
  }

  /** @param {Overview} overview */
  draw(overview) {
    const canvas = h("canvas", {
      tabindex: 0,
      role: "application",
      "aria-label": "Mosaic of slots. Arrow keys move by slot, Page Up and Page Down by range.",
      after: (element) =>
        this.#paintIfChanged(/** @type {HTMLCanvasElement} */ (element), overview),
      onpointermove: ({ offsetX, offsetY, target }) => {
        const tile = /** @type {HTMLElement} */ (target).clientWidth / SIDE;
        this.#point(slotAt(offsetX / tile, offsetY / tile));
      },
      onpointerleave: () => this.#point(null),
      onfocus: () => this.#point(this.#slot ?? 0),
      onblur: () => this.#point(null),
      onkeydown: (event) => this.#press(event, overview),
    });
    const tooltip = this.#slot !== null && this.#tooltip(overview, this.#slot);
    return card(
      "Slots",
      choice("Color by", ["Owner", "Keys", "Load"], this.mode, (mode) => (this.mode = mode)),
      h("div.mosaic", {}, canvas, h("div", { "aria-live": "polite" }, tooltip)),
      this.#legend(overview),
      this.mode !== "Owner" && [problem(slots.error), gaps(slots.data?.gaps ?? [])],
    );
  }
}
