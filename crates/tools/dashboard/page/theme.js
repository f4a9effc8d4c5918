// Light or dark, and the colors of canvases, which style sheets do not reach.
import { changed } from "./state.js";

const system = matchMedia("(prefers-color-scheme: dark)");
const root = document.documentElement;

export function isDark() {
  return root.dataset.theme ? root.dataset.theme === "dark" : system.matches;
}

/** Switching to the system's own theme follows the system again. */
export function toggleTheme() {
  const dark = !isDark();
  root.dataset.theme = dark === system.matches ? "" : dark ? "dark" : "light";
  try {
    localStorage.setItem("theme", root.dataset.theme);
  } catch {
    // Without storage the choice lasts until a reload.
  }
  changed();
}

export function restoreTheme() {
  system.addEventListener("change", changed);
  try {
    root.dataset.theme = localStorage.getItem("theme") ?? "";
  } catch {
    // A browser may forbid storage.
  }
}

/** @typedef {number[]} Rgb */

/** @param {string} colours Hexadecimal, with spaces between them. @returns {Rgb[]} */
function parse(colours) {
  return colours
    .split(" ")
    .map((hex) => [0, 2, 4].map((at) => parseInt(hex.slice(at, at + 2), 16)));
}

/** @param {Rgb} rgb */
export function css(rgb, alpha = 1) {
  return `rgb(${rgb.join(" ")} / ${alpha})`;
}

/** Dark text is readable on each. Red is left for failures. */
const SHARDS = parse(
  "6b9bf5 3fc2ae efb24f b093f2 e68fbe 9bc961 5cc3e8 d9a581 8f9fd6 d4cf62 74b896",
);

/** @param {number} number A shard's number. */
export function shardColour(number) {
  return SHARDS[(number + SHARDS.length - 1) % SHARDS.length];
}

const LIGHT = {
  surface: [255, 255, 255],
  ink: [24, 30, 44],
  muted: [88, 98, 118],
  empty: [234, 237, 243],
  bad: [196, 43, 53],
  series: parse("2f62d8 0b8577 7a4fd6 b0690a"),
  heat: parse("fde9b8 f8b95c e8684a a82e74 3c1470"),
};

const DARK = {
  surface: [22, 26, 35],
  ink: [232, 236, 244],
  muted: [152, 162, 182],
  empty: [33, 39, 52],
  bad: [240, 90, 98],
  series: parse("7ba6f7 3fc2ae b093f2 efb24f"),
  heat: parse("35306e 7d3691 d2527a f8975a fdf0a8"),
};

export function palette() {
  return isDark() ? DARK : LIGHT;
}

/** @param {Rgb} from @param {Rgb} to @param {number} share From 0 to 1. */
export function mix(from, to, share) {
  return from.map((value, at) => Math.round(value + (to[at] - value) * share));
}
