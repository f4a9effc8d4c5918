// Elements that several views use.
/** @import { Bytes, Gap } from "./api.d.ts" */
/** @import { Resource } from "./client.js" */
/** @import { Child, Props } from "./dom.js" */
import { h, valueOf } from "./dom.js";
import * as format from "./format.js";
import { changed } from "./state.js";

/** @param {string} title @param {Child} tools Stand beside the title. @param {Child[]} body */
export function card(title, tools, ...body) {
  const head = h("header", {}, h("h2", {}, title), h("div.tools", {}, tools));
  return h("section.card", { "aria-label": title, key: title }, head, ...body);
}

/** @param {string} label @param {() => void} onclick @param {Props} props */
export function button(label, onclick, props = {}) {
  return h("button", { type: "button", onclick, ...props }, label);
}

/** @param {string} label @param {Child} input */
export function field(label, input) {
  return h("label.field", {}, h("span", {}, label), input);
}

/** @param {Props} props @param {string[][]} options Value and label. @param {string} [chosen] */
export function select(props, options, chosen) {
  const all = options.map(([value, label]) =>
    h("option", { key: value, value, selected: value === chosen }, label),
  );
  return h("select", props, all);
}

/**
 * Radio buttons in a row.
 * @param {string} name @param {string[]} options @param {string} chosen
 * @param {(option: string) => void} choose
 */
export function choice(name, options, chosen, choose) {
  const all = options.map((option) => {
    const onchange = () => {
      choose(option);
      changed();
    };
    const input = h("input", { type: "radio", name, checked: option === chosen, onchange });
    return h("label", {}, input, h("span", {}, option));
  });
  return h("div.choice", { role: "radiogroup", "aria-label": name }, all);
}

/** A search field that hides rows. */
export class Filter {
  text = "";

  /** @param {string} label */
  draw(label) {
    const oninput = (/** @type {Event} */ event) => {
      this.text = valueOf(event);
      changed();
    };
    const named = { "aria-label": label, placeholder: label };
    return h("input", { type: "search", value: this.text, oninput, ...named });
  }

  /** @param {string[]} texts */
  matches(...texts) {
    const wanted = this.text.trim().toLowerCase();
    return texts.some((text) => text.toLowerCase().includes(wanted));
  }
}

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {string} [kind] The class of its cells.
 * @property {(row: Row) => number} [order] Lets the user sort by it, largest first.
 */

/** The title of the column that each table is sorted by. @type {Map<string, string>} */
const sortedBy = new Map();

/**
 * @template Row
 * @param {string} label @param {Column<Row>[]} columns @param {Row[]} rows
 * @param {(row: Row) => Props} [propsOf]
 */
export function table(label, columns, rows, propsOf = () => ({})) {
  const order = columns.find(({ title }) => title === sortedBy.get(label))?.order;
  const heads = columns.map((column) => {
    const sorted = order !== undefined && column.order === order;
    const sort = () => {
      sortedBy.set(label, sorted ? "" : column.title);
      changed();
    };
    const props = { scope: "col", class: column.kind, "aria-sort": sorted && "descending" };
    return h("th", props, column.order ? button(column.title, sort) : column.title);
  });
  const body = (order ? [...rows].sort((a, b) => order(b) - order(a)) : rows).map((row) => {
    const cells = columns.map(({ kind, cell }) => h("td", { class: kind }, cell(row)));
    return h("tr", propsOf(row), cells);
  });
  const head = h("thead", {}, h("tr", {}, heads));
  return scrolling(label, h("table", { "aria-label": label }, head, h("tbody", {}, body)));
}

/** A box that the keyboard can scroll. @param {string} label @param {Child} content */
export function scrolling(label, content) {
  return h("div.scroll", { tabindex: 0, role: "group", "aria-label": label }, content);
}

/** @param {Child[]} text */
export function empty(...text) {
  return h("p.empty", {}, ...text);
}

/** @param {string | null} text */
export function problem(text) {
  return text !== null && h("p.note.bad", { role: "alert" }, text);
}

/** The parts that nodes did not give, with one line for each reason. @param {Gap[]} all */
export function gaps(all) {
  const lines = [...new Set(all.map((gap) => gap.error))].map((error) => {
    const nodes = [...new Set(all.filter((gap) => gap.error === error).map((gap) => gap.node))];
    const who = nodes.length > 3 ? format.plural(nodes.length, "node") : nodes.join(", ");
    return h("li", { title: nodes.join(", ") }, `Not from ${who}: ${error}`);
  });
  return lines.length > 0 && h("ul.note.warn", {}, lines);
}

/**
 * The reply of a resource with its gaps, or why there is none.
 * @template {object} T
 * @param {Resource<T>} resource @param {(data: T) => Child} draw
 */
export function loaded({ data, error }, draw) {
  return h(
    "div.loaded",
    { class: error !== null && "failed" },
    problem(error),
    data && "gaps" in data && gaps(/** @type {Gap[]} */ (data.gaps)),
    data ? draw(data) : error === null && empty("Loading…"),
  );
}

/** Text with commands between backticks. @param {string} text */
export function prose(text) {
  return text.split("`").map((part, at) => (at % 2 === 1 ? h("code", {}, part) : part));
}

/** @param {Bytes} data */
export function binary({ text, length, cut }) {
  const remark = length === 0 ? "(empty)" : cut && `… (${format.bytes(length)} in all)`;
  return [h("bdi", {}, text), remark && h("span.muted", {}, remark)];
}

/** A bar beside a figure. @param {number} share From 0 to 1. @param {string} text */
export function bar(share, text) {
  const css = { "--share": `${Math.round(Math.min(1, share || 0) * 100)}%` };
  return h("span.barred", {}, text, h("span.bar", { css }));
}

/**
 * A state with a sign of its own shape.
 * @param {"ok" | "warn" | "bad"} tone @param {string} text
 */
export function status(tone, text) {
  return h(`span.status.${tone}`, {}, text);
}
