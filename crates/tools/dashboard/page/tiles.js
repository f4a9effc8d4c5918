// Paints the 16,384 slots as 128 by 128 tiles.
//
// The slots follow a Hilbert curve, so a range of slots is one compact area. In rows, each of a
// hundred shards would be a line too thin to see or to label.
/** @import { Overview, Shard } from "./api.d.ts" */
/** @import { Rgb } from "./theme.js" */
import { numberOf } from "./state.js";
import { css, mix, palette, shardColour } from "./theme.js";

export const SIDE = 128;
export const SLOTS = SIDE * SIDE;

/** The column and row of each slot. */
export const PLACES = Array.from({ length: SLOTS }, (_, slot) => {
  let [x, y] = [0, 0];
  for (let size = 1, rest = slot; size < SIDE; size *= 2, rest >>= 2) {
    const quarter = rest & 3;
    if (quarter === 0) [x, y] = [y, x];
    else if (quarter === 1) y += size;
    else if (quarter === 2) [x, y] = [x + size, y + size];
    else [x, y] = [2 * size - 1 - y, size - 1 - x];
  }
  return [x, y];
});

const SLOT_AT = new Uint16Array(SLOTS);
PLACES.forEach(([x, y], slot) => (SLOT_AT[y * SIDE + x] = slot));

/** The nearest slot to a column and row. @param {number} x @param {number} y */
export function slotAt(x, y) {
  const [column, row] = [x, y].map((n) => Math.max(0, Math.min(SIDE - 1, Math.floor(n))));
  return SLOT_AT[row * SIDE + column];
}

/** The slots that are on their way to another shard. @param {Overview} overview */
export function movingSlots({ moving }) {
  const slots = new Uint8Array(SLOTS);
  for (const move of moving) {
    for (const [, first, last] of move.slots.matchAll(/(\d+)(?:[-–](\d+))?/g)) {
      slots.fill(1, Number(first), Number(last ?? first) + 1);
    }
  }
  return slots;
}

/** @param {Shard | undefined} shard */
export function isServed(shard) {
  return shard?.nodes[0]?.state === "up";
}

/** @param {number} share From 0 to 1. */
function heat(share) {
  const stops = palette().heat;
  const at = share * (stops.length - 1);
  const below = Math.min(Math.floor(at), stops.length - 2);
  return mix(stops[below], stops[below + 1], at - below);
}

/**
 * @param {Overview} overview @param {(Shard | undefined)[]} owners @param {number[] | null} values
 * @returns {(slot: number) => Rgb}
 */
function colouring(overview, owners, values) {
  const { bad, empty, ink, surface } = palette();
  const moving = movingSlots(overview);
  // The scale is logarithmic, or one hot slot would hide all others.
  const most = Math.log1p(Math.max(...(values ?? [0])));
  return (slot) => {
    const [x, y] = PLACES[slot];
    const shard = owners[slot];
    if (!shard || !isServed(shard)) return (x + y) % 6 < 3 ? bad : mix(bad, surface, 0.7);
    if (moving[slot] && (x + y) % 2 === 0) return ink;
    if (values) return values[slot] > 0 ? heat(Math.log1p(values[slot]) / most) : empty;
    return shardColour(numberOf(shard));
  };
}

/** The centre and side of the largest square of a shard, in tiles. @param {Shard} shard */
function largestSquare(shard) {
  for (let side = SIDE; side >= 4; side /= 2) {
    const area = side * side;
    for (const [first, last] of shard.slots) {
      const start = Math.ceil(first / area) * area;
      if (start + area - 1 > last) continue;
      const [x, y] = PLACES[start].map((n) => n - (n % side) + side / 2);
      return { x, y, side };
    }
  }
  return null;
}

/**
 * Draws the joints between tiles, and wider ones between shards.
 * @param {CanvasRenderingContext2D} pen @param {(Shard | undefined)[]} owners
 * @param {boolean} heated Whether the tiles show keys or load.
 */
function drawJoints(pen, owners, heated) {
  const { surface, muted } = palette();
  const size = pen.canvas.width;
  const edge = (/** @type {number} */ n) => Math.round((n * size) / SIDE);
  pen.fillStyle = css(surface, 0.22);
  for (let n = 1; n < SIDE; n += 1) {
    pen.fillRect(edge(n), 0, 1, size);
    pen.fillRect(0, edge(n), size, 1);
  }
  const width = Math.max(1, Math.round(size / (heated ? 384 : 192)));
  pen.fillStyle = css(heated ? muted : surface);
  PLACES.forEach(([x, y], slot) => {
    const [left, top, length] = [edge(x), edge(y), edge(1) + width];
    if (owners[slotAt(x - 1, y)] !== owners[slot]) pen.fillRect(left, top, width, length);
    if (owners[slotAt(x, y - 1)] !== owners[slot]) pen.fillRect(left, top, length, width);
  });
}

/**
 * @param {HTMLCanvasElement} canvas @param {Overview} overview
 * @param {number[] | null} values One for each slot; null colours by owner.
 */
export function paint(canvas, overview, values) {
  const pen = canvas.getContext("2d");
  if (!pen) return;
  /** @type {(Shard | undefined)[]} */
  const owners = new Array(SLOTS);
  for (const shard of overview.shards) {
    for (const [first, last] of shard.slots) owners.fill(shard, first, last + 1);
  }
  const colourOf = colouring(overview, owners, values);
  const image = new ImageData(SIDE, SIDE);
  PLACES.forEach(([x, y], slot) => image.data.set([...colourOf(slot), 255], 4 * (y * SIDE + x)));
  const small = new OffscreenCanvas(SIDE, SIDE);
  small.getContext("2d")?.putImageData(image, 0, 0);
  pen.imageSmoothingEnabled = false;
  pen.drawImage(small, 0, 0, canvas.width, canvas.height);
  drawJoints(pen, owners, values !== null);
  if (values) return;

  const tile = canvas.width / SIDE;
  const family = getComputedStyle(canvas).fontFamily;
  pen.textAlign = "center";
  pen.textBaseline = "middle";
  for (const shard of overview.shards) {
    const square = largestSquare(shard);
    if (!square || square.side < 8) continue;
    pen.fillStyle = isServed(shard) ? "#141a28" : css(palette().ink);
    pen.font = `600 ${Math.min(9, square.side / 2.2) * tile}px ${family}`;
    pen.fillText(String(numberOf(shard)), square.x * tile, square.y * tile);
  }
}
