// Numbers and times as short text. A value that is not known is a dash.

const UNKNOWN = "–";
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });

/** @typedef {(value: number | null | undefined) => string} Format */

/** @param {number} step @param {string[]} units @returns {Format} */
function scaled(step, units) {
  return (value) => {
    if (value === null || value === undefined) return UNKNOWN;
    let unit = 0;
    for (; value >= 999.5 && unit < units.length - 1; unit += 1) value /= step;
    return short.format(Math.round(value * 100) / 100) + units[unit];
  };
}

/** @type {Format} */
export const count = (value) => (typeof value === "number" ? whole.format(value) : UNKNOWN);
export const compact = scaled(1000, ["", "k", "M", "G"]);
export const bytes = scaled(1024, [" B", " KiB", " MiB", " GiB", " TiB"]);
export const micros = scaled(1000, [" µs", " ms", " s"]);

/** @param {number} number @param {string} noun */
export function plural(number, noun) {
  return `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
}

/** @param {number} seconds */
export function duration(seconds) {
  const s = Math.max(0, Math.floor(seconds));
  if (s < 60) return `${s} s`;
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`;
  if (s < 86_400) return `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`;
  return `${Math.floor(s / 86_400)} d ${Math.floor((s % 86_400) / 3600)} h`;
}

/** The local time, with the date unless it is today. @param {number} time In milliseconds. */
export function clock(time) {
  const date = new Date(time);
  const hour = date.toTimeString().slice(0, 8);
  if (date.toDateString() === new Date().toDateString()) return hour;
  return `${date.toDateString().slice(4, 10)} ${hour}`;
}

/** @param {[number, number][]} slots */
export function ranges(slots) {
  return slots.map(([first, last]) => (first === last ? first : `${first}–${last}`)).join(", ");
}
