/** Compares what belongs to a whole process before and after a use of etask. */
import { subscribe } from "node:diagnostics_channel";
import { EventEmitter } from "node:events";
import { createRequire } from "node:module";
import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

// An import of node:http would make Node install its dispatcher.
const load = createRequire(import.meta.url);
// Node wraps process.chdir when it loads this module.
load("node:worker_threads");

const CLOSING_MS_MAX = 30_000;

/** Sockets and threads, including those that do not keep the process alive. */
const open = new Map<object, string>();

function track(handle: EventEmitter, kind: string, end: string): void {
  open.set(handle, kind);
  handle.once(end, () => open.delete(handle));
}

subscribe("net.client.socket", (event) => {
  track((event as { socket: Socket }).socket, "socket", "close");
});
process.on("worker", (thread) => track(thread, "thread", "exit"));

const BUILT_INS = [Object, Array, Function, Promise, Error, Date, String, BigInt, Symbol, Map];
const OWNERS: [string, object][] = [
  ["globalThis", globalThis],
  ["process", process],
  ["env", process.env],
  ["console", console],
  ["JSON", JSON],
  ["Math", Math],
  ["EventEmitter.prototype", EventEmitter.prototype],
  ["require.extensions", load.extensions],
  ...BUILT_INS.flatMap((each): [string, object][] => [
    [each.name, each],
    [`${each.name}.prototype`, each.prototype],
  ]),
];

/** Node defines many globals as getters, which it replaces at their first use. */
const LAZY = Symbol("lazy");

function readState(): Map<string, unknown> {
  const state = new Map<string, unknown>();
  for (const [name, owner] of OWNERS) {
    for (const key of Reflect.ownKeys(owner)) {
      const { get, value } = Object.getOwnPropertyDescriptor(owner, key) ?? {};
      if (!isNodesDispatcher(key, value)) state.set(`${name}.${String(key)}`, get ? LAZY : value);
    }
  }
  const { stdout, stderr } = process;
  for (const [name, emitter] of Object.entries<EventEmitter>({ process, stdout, stderr })) {
    for (const event of emitter.eventNames()) {
      state.set(`${name}.on(${String(event)})`, emitter.listenerCount(event));
    }
  }
  state.delete("process._eventsCount");
  state.set("defaultMaxListeners", EventEmitter.defaultMaxListeners);
  state.set("http.globalAgent", load("node:http").globalAgent);
  state.set("cwd", process.cwd());
  return state;
}

/** Node installs its own at the first use of `fetch` or `Response`. */
function isNodesDispatcher(key: string | symbol, value: unknown): boolean {
  if (!String(key).includes("undici.globalDispatcher")) return false;
  return !(value instanceof load("undici/lib/dispatcher/dispatcher.js"));
}

function handlesBeyond(known: readonly string[]): string[] {
  const handles = [...process.getActiveResourcesInfo(), ...open.values()];
  for (const kind of known) if (handles.includes(kind)) handles.splice(handles.indexOf(kind), 1);
  return handles;
}

/** The names of the globals, listeners and handles that `use` has changed or left behind. */
export async function changesBy(use: () => Promise<void>): Promise<string[]> {
  const before = readState();
  const handles = handlesBeyond([]);
  await use();
  // No event tells when the last handle has closed.
  const deadline = Date.now() + CLOSING_MS_MAX;
  while (handlesBeyond(handles).length > 0 && Date.now() < deadline) {
    await sleep(10);
    await new Promise(setImmediate);
  }
  const after = readState();
  const changed = [...new Set([...before.keys(), ...after.keys()])].filter(
    (name) => before.get(name) !== LAZY && !Object.is(before.get(name), after.get(name)),
  );
  return [...changed, ...handlesBeyond(handles)];
}
