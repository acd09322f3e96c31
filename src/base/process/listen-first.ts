/**
 * Listeners on the process that must know whether the program listens to the same event.
 *
 * Node removes a `once` listener before it calls it, and other listeners may remove themselves. A
 * listener that runs after them would find nobody, and act as if the program did not care. So our
 * listeners run first, and move to the front again when the program prepends one.
 */
import type { EventEmitter } from "node:events";

type Listener = Parameters<EventEmitter["on"]>[1];

/** Shared by all copies of etask, which would otherwise overtake each other for ever. */
const FIRST = Symbol.for("etask.firstListener");

const emitter: EventEmitter = process;
const listening = new Set<{ readonly event: string; readonly listener: Listener }>();

/** Calls `listener` before all listeners of the program, until the returned function is called. */
export function listenFirst(event: string, listener: Listener): () => void {
  const entry = { event, listener: Object.defineProperty(listener, FIRST, { value: true }) };
  if (listening.size === 0) emitter.on("newListener", onNewListener);
  listening.add(entry);
  emitter.prependListener(event, listener);
  return () => {
    emitter.off(event, listener);
    if (listening.delete(entry) && listening.size === 0) emitter.off("newListener", onNewListener);
  };
}

function onNewListener(event: string | symbol, added: Listener): void {
  // Node adds the listener after this call, and emits no signal or rejection before the microtask.
  if (!(FIRST in added)) Promise.resolve().then(() => moveToFront(event));
}

function moveToFront(to: string | symbol): void {
  for (const { event, listener } of listening) {
    if (event !== to || emitter.listeners(event).indexOf(listener) <= 0) continue;
    emitter.off(event, listener);
    emitter.prependListener(event, listener);
  }
}
