// Views describe their elements with `h`, and `render` changes the document to match.
//
// An element that stays is kept, with its focus, selection, scroll position and typed text. A
// string always becomes a text node: no code of this page parses markup.

/**
 * @typedef {object} Special
 * @property {string | number} [key] Identifies the element among its siblings.
 * @property {Record<string, string>} [css] Style properties. The policy forbids the attribute.
 * @property {(element: HTMLElement) => void} [after] Runs after each render, and owns the children.
 * @property {(event: MouseEvent) => void} [onclick]
 * @property {(event: PointerEvent) => void} [onpointermove]
 * @property {(event: KeyboardEvent) => void} [onkeydown]
 * @typedef {Special & Record<string, unknown>} Props
 * @typedef {{ tag: string, props: Props, children: Child[] }} Described
 * @typedef {Described | string | false | null | undefined} Leaf
 * @typedef {Leaf | Leaf[]} Child
 */

/**
 * @typedef {object} Rendered
 * @property {HTMLElement | Text} node
 * @property {Described | string | null} shown The description that the node matches.
 * @property {Map<string, Rendered>} children By their keys.
 */

/** @type {WeakMap<HTMLElement, Map<string, Rendered>>} */
const roots = new WeakMap();

/**
 * Describes an element. `tag` may have classes, as in `td.number`.
 * @param {string} tag @param {Props} props @param {Child[]} children @returns {Described}
 */
export function h(tag, props = {}, ...children) {
  const [name, ...classes] = tag.split(".");
  if (classes.length > 0) props = { ...props, class: `${classes.join(" ")} ${props.class || ""}` };
  return { tag: name, props, children };
}

/** Makes the children of `root` match. @param {HTMLElement} root @param {Child[]} children */
export function render(root, ...children) {
  roots.set(root, reconcile(root, roots.get(root) ?? new Map(), children));
}

/**
 * A child without a key is known by its place, and `false` or `null` holds a place.
 * @param {HTMLElement} parent @param {Map<string, Rendered>} old @param {Child[]} children
 */
function reconcile(parent, old, children) {
  /** @type {Map<string, Rendered>} */
  const fresh = new Map();
  /** @type {[Rendered, Described | string][]} */
  const wanted = [];
  children.forEach((child, at) => {
    (Array.isArray(child) ? child : [child]).forEach((leaf, within) => {
      if (!leaf) return;
      const tag = typeof leaf === "string" ? "" : leaf.tag;
      let key = `${tag} ${at} ${(typeof leaf === "string" ? null : leaf.props.key) ?? within}`;
      // SCAN may name a key twice.
      if (fresh.has(key)) key += ` ${within}`;
      const entry = old.get(key) ?? {
        node: tag ? document.createElement(tag) : new Text(),
        shown: null,
        children: new Map(),
      };
      fresh.set(key, entry);
      wanted.push([entry, leaf]);
    });
  });
  for (const [key, { node }] of old) if (!fresh.has(key)) node.remove();

  let next = parent.firstChild;
  for (const [entry, leaf] of wanted) {
    if (entry.node === next) next = next.nextSibling;
    else insert(parent, entry.node, next);
    if (typeof leaf !== "string") update(entry, leaf);
    else if (entry.shown !== leaf) entry.node.nodeValue = leaf;
    entry.shown = leaf;
  }
  return fresh;
}

/**
 * A moved element keeps the focus.
 * @param {Element} parent @param {Node} node @param {Node | null} next
 */
function insert(parent, node, next) {
  const focused = document.activeElement;
  parent.insertBefore(node, next);
  if (focused instanceof HTMLElement && node.contains(focused))
    focused.focus({ preventScroll: true });
}

/** @param {Rendered} entry @param {Described} described */
function update(entry, { props, children }) {
  const element = /** @type {HTMLElement} */ (entry.node);
  const before = /** @type {Described | null} */ (entry.shown)?.props ?? {};
  for (const name of Object.keys({ ...before, ...props })) {
    const value = props[name];
    if (value === before[name] || ["key", "css", "after"].includes(name)) continue;
    if (name.startsWith("on") || name === "checked") Reflect.set(element, name, value ?? null);
    else if (value === false || value === null || value === undefined)
      element.removeAttribute(name);
    else element.setAttribute(name, value === true ? "" : String(value));
  }
  for (const name of Object.keys({ ...before.css, ...props.css })) {
    const value = props.css?.[name] ?? null;
    if (value !== before.css?.[name]) element.style.setProperty(name, value);
  }
  if (props.after) props.after(element);
  else entry.children = reconcile(element, entry.children, children);
}

/** The value of the input that an event comes from. @param {Event} event */
export function valueOf(event) {
  return /** @type {HTMLInputElement} */ (event.target).value;
}

/**
 * A handler for a form's `submit`, which gets the fields.
 * @param {(fields: Record<string, string>) => void} handle @returns {(event: SubmitEvent) => void}
 */
export function submitted(handle) {
  return (event) => {
    event.preventDefault();
    const fields = [...new FormData(/** @type {HTMLFormElement} */ (event.target))];
    handle(Object.fromEntries(fields.map(([name, value]) => [name, String(value)])));
  };
}
