// Requests to the dashboard's server. api.d.ts describes the routes.
/** @import { Failure, Session } from "./api.d.ts" */
import { changed, state } from "./state.js";

/** A request that failed. The code is `offline` if the server gave no reply. */
export class Failed extends Error {
  /** @param {Failure["code"] | "offline"} code @param {string} message */
  constructor(code, message) {
    super(message);
    this.code = code;
  }

  /** Passes on any other error, which is a bug. @param {unknown} error */
  static from(error) {
    if (error instanceof Failed) return error;
    throw error;
  }
}

/**
 * @template T
 * @param {string} route @param {RequestInit} options @param {number} timeout In milliseconds.
 * @returns {Promise<T>}
 */
async function request(route, options, timeout) {
  let reply, body;
  try {
    reply = await fetch(`api/${route}`, { ...options, signal: AbortSignal.timeout(timeout) });
    body = await reply.json();
  } catch {
    throw new Failed("offline", "The dashboard's process does not reply.");
  }
  if (reply.ok) return body;
  if (reply.status === 401 && state.session?.user) await leaveEndedSession();
  throw new Failed(body.code, body.error);
}

/** A reload leaves nothing of the cluster in the page, and shows the login. */
async function leaveEndedSession() {
  /** @type {Session} */
  const session = await get("session");
  if (session.user === null) location.reload();
}

/**
 * @template T
 * @param {string} route @param {Record<string, string | number | null>} query Empty is left out.
 * @returns {Promise<T>}
 */
export function get(route, query = {}, timeout = 30_000) {
  const given = Object.entries(query).filter(([, value]) => value !== null && value !== "");
  const search = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  return request(given.length > 0 ? `${route}?${search}` : route, {}, timeout);
}

/** @template T @param {string} route @param {object} body @returns {Promise<T>} */
export function post(route, body = {}) {
  const headers = { "Content-Type": "application/json" };
  return request(route, { method: "POST", headers, body: JSON.stringify(body) }, 120_000);
}

/** A reply that a view shows. Only the latest request counts. @template T */
export class Resource {
  /** @type {T | null} */
  data = null;
  /** @type {string | null} */
  error = null;
  loading = false;
  #latest = 0;
  #ended = -Infinity;

  /** @param {() => Promise<T>} ask */
  constructor(ask) {
    this.ask = ask;
  }

  async load() {
    const number = ++this.#latest;
    this.loading = true;
    changed();
    const outcome = await this.ask().catch(Failed.from);
    if (number !== this.#latest) return;
    this.error = outcome instanceof Failed ? outcome.message : null;
    if (!(outcome instanceof Failed)) this.data = outcome;
    this.loading = false;
    this.#ended = performance.now();
    changed();
  }

  /** Loads for another question, which the old reply does not answer. */
  replace() {
    this.clear();
    return this.load();
  }

  /** Forgets the reply, and ignores one that is on its way. */
  clear() {
    this.#latest += 1;
    this.data = this.error = null;
    this.loading = false;
  }

  /** Loads if the last reply is older than `age` milliseconds. @param {number} age */
  keepFresh(age) {
    if (!this.loading && performance.now() - this.#ended >= age) void this.load();
  }
}
