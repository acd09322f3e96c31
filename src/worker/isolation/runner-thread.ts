/**
 * Entry point of a *runner* thread, which runs isolated tasks for a worker. `thread-runner.ts`
 * starts it. It sends the worker a message port, and then serves the requests that arrive on it.
 */
import { getHeapStatistics } from "node:v8";
import { MessageChannel, parentPort } from "node:worker_threads";
import type { ThreadGreeting, ToRunner } from "./protocol.ts";
import { serveRunner } from "./serve-runner.ts";

if (!parentPort) throw new Error("runner-thread.ts must be run as a worker thread.");
// `parentPort` is open to handlers and their libraries, so the runner has a port of its own.
const { port1: port, port2: etaskPort } = new MessageChannel();
parentPort.postMessage({ etaskPort } satisfies ThreadGreeting, [etaskPort]);

serveRunner({
  send: (message) => port.postMessage(message),
  receive: (listener) => port.on("message", (message: ToRunner) => listener(message)),
  // Only a runner process needs this, to wake the thread that watches its memory.
  busy: () => {},
  usedBytes: () => {
    const { used_heap_size, external_memory } = getHeapStatistics();
    return used_heap_size + external_memory;
  },
});
