/** Entry of a thread that runs isolated tasks, started by `thread-runner.ts`. */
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
  busy: () => {},
  usedBytes: () => {
    const { used_heap_size, external_memory } = getHeapStatistics();
    return used_heap_size + external_memory;
  },
});
