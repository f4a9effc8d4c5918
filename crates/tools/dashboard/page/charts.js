// The charts of the last hour.
/** @import { History, Overview } from "./api.d.ts" */
import { get, Resource } from "./client.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { card, choice, problem } from "./parts.js";
import { changed } from "./state.js";
import { css, isDark, palette } from "./theme.js";
import uPlot from "./vendor/uPlot.esm.js";

const HOUR_MS = 3_600_000;
/** @type {Record<string, number>} */
const SPANS = { "5 min": HOUR_MS / 12, "15 min": HOUR_MS / 4, "1 hour": HOUR_MS };
/** A young dashboard stretches its few samples, but over no less than this. */
const SHORTEST_SPAN_MS = 60_000;
const BINARY_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);

let span = "1 hour";
/** The index of the sample under the pointer, in all charts. @type {number | null} */
let pointed = null;

/** Asks only for new samples, and drops those older than an hour. @type {Resource<History>} */
const samples = new Resource(async () => {
  const old = samples.data;
  /** @type {History} */
  const fresh = await get("history", { since: old?.time.at(-1) ?? null });
  if (!old) return fresh;
  if (fresh.time.length === 0) return old;
  const oldest = fresh.time[fresh.time.length - 1] - HOUR_MS;
  const expired = old.time.filter((time) => time < oldest).length;
  for (const name of /** @type {(keyof History)[]} */ (Object.keys(fresh))) {
    Reflect.set(fresh, name, [...old[name].slice(expired), ...fresh[name]]);
  }
  return fresh;
});

class Chart {
  /** @type {uPlot | null} */
  #plot = null;
  #dark = false;
  /** @type {unknown[]} */
  #shown = [];

  /**
   * @param {string} title @param {number} colour An index into the palette.
   * @param {format.Format} unit @param {[keyof History, string][]} series Each with its label.
   */
  constructor(title, colour, unit, series) {
    this.title = title;
    this.colour = colour;
    this.unit = unit;
    this.series = series;
  }

  /** A second series is grey and dashed. @param {number} at */
  #stroke(at) {
    return at === 0 ? palette().series[this.colour] : palette().muted;
  }

  /** @param {HTMLElement} element @returns {uPlot.Options} */
  #options(element) {
    const font = `11px ${getComputedStyle(element).fontFamily}`;
    const axis = { font, stroke: css(palette().muted), ticks: { show: false }, gap: 4 };
    /** @type {uPlot.Axis.Values} */
    const times = (plot, splits, _axis, _space, step) =>
      splits.map((time) => {
        const clipped = plot.valToPos(time, "x") > plot.bbox.width / devicePixelRatio - 20;
        return clipped ? null : new Date(time).toTimeString().slice(0, step < 60_000 ? 8 : 5);
      });
    return {
      width: element.clientWidth,
      height: element.clientHeight,
      ms: 1,
      padding: [8, 6, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false, y: false }, sync: { key: "charts" } },
      scales: { y: { range: (_plot, _least, most) => [0, Math.max(1, most * 1.1)] } },
      axes: [
        { ...axis, size: 20, space: 80, grid: { show: false }, values: times },
        {
          ...axis,
          size: 56,
          space: 20,
          incrs: this.unit === format.bytes ? BINARY_STEPS : undefined,
          grid: { stroke: css(palette().muted, 0.16), width: 1 },
          values: (_plot, splits) => splits.map((value) => this.unit(value)),
        },
      ],
      series: [
        {},
        ...this.series.map((_, at) => ({
          stroke: css(this.#stroke(at)),
          width: 1.5,
          points: { show: false },
          ...(at === 0 ? { fill: css(this.#stroke(at), 0.13) } : { dash: [4, 3] }),
        })),
      ],
      hooks: {
        setCursor: [
          ({ cursor }) => {
            if (pointed === (cursor.idx ?? null)) return;
            pointed = cursor.idx ?? null;
            changed();
          },
        ],
      },
    };
  }

  /** @param {HTMLElement} element @param {History} history @param {number} now */
  #update(element, history, now) {
    if (this.#plot?.root.parentNode !== element || this.#dark !== isDark()) {
      this.#plot?.destroy();
      this.#plot = new uPlot(this.#options(element), undefined, element);
      this.#dark = isDark();
    }
    const plot = this.#plot;
    const [width, height] = [element.clientWidth, element.clientHeight];
    const inputs = [plot, history, span, width, height];
    if (inputs.every((input, at) => input === this.#shown[at])) return;
    this.#shown = inputs;
    const max = history.time.at(-1) ?? now;
    const known = Math.max(SHORTEST_SPAN_MS, max - (history.time[0] ?? max));
    plot.batch(() => {
      plot.setSize({ width, height });
      plot.setData([history.time, ...this.series.map(([name]) => history[name])], false);
      plot.setScale("x", { min: max - Math.min(known, SPANS[span]), max });
    });
  }

  /** @param {History | null} history @param {number} now */
  draw(history, now) {
    const figures = this.series.map(([name, label], at) =>
      h(
        "span.figure",
        { css: { "--stroke": css(this.#stroke(at)) }, class: at > 0 && "second" },
        h("strong", {}, this.unit(history?.[name].at(pointed ?? -1))),
        label,
      ),
    );
    const plot = h("div.plot", {
      role: "img",
      "aria-label": `Chart: ${this.title}`,
      after: (element) => history && this.#update(element, history, now),
    });
    return h("figure", {}, h("figcaption", {}, h("h3", {}, this.title), figures), plot);
  }
}

const CHARTS = [
  new Chart("Commands", 0, format.compact, [["commands", "a second"]]),
  new Chart("Latency", 3, format.micros, [["latency", "mean, with the commit"]]),
  new Chart("Memory", 2, format.bytes, [
    ["memory", "data"],
    ["working_memory", "working"],
  ]),
  new Chart("Network", 1, format.bytes, [
    ["network_in", "in/s"],
    ["network_out", "out/s"],
  ]),
];

export function refreshCharts() {
  samples.keepFresh(1500);
}

/** @param {Overview} overview */
export function drawCharts({ time }) {
  const history = samples.data;
  const moment = pointed === null ? undefined : history?.time[pointed];
  const trip = `slowest round trip ${format.micros(history?.round_trip.at(pointed ?? -1))}`;
  const charts = CHARTS.map((chart) => chart.draw(history, time));
  return card(
    "Activity",
    [
      h("span.muted", {}, moment !== undefined && `At ${format.clock(moment)}: `, trip),
      choice("Period", Object.keys(SPANS), span, (chosen) => (span = chosen)),
    ],
    history === null && problem(samples.error),
    h("div.charts", {}, charts),
  );
}
