/**
 * Entry point of a *runner* process, which runs isolated tasks for a worker. `process-runner.ts`
 * starts it as the leader of its own process group. It starts its guard, and then serves the
 * worker's requests from a pipe.
 *
 * The *guard* is a second thread (`runner-guard.ts`). It kills the process if that uses too much
 * memory or the worker dies, even while a handler blocks the main thread. The runner is not ready
 * before its guard is, so that no user code runs unwatched.
 *
 * People and service managers often send signals such as SIGTERM to all processes of a service. The
 * runner ignores them. The worker obeys them: it lets its tasks end first, and then ends its
 * runners.
 */
import { once } from "node:events";
import { Socket } from "node:net";
import { startThread } from "../../base/thread.ts";
import { GuardBoard } from "./guard-board.ts";
import { MESSAGES_FD, onMessage, sendMessage } from "./message-pipe.ts";
import type { GuardData } from "./runner-guard.ts";

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGUSR2"]) process.on(signal, () => {});
const messages = new Socket({ fd: MESSAGES_FD, readable: true, writable: true });
// An error on the pipe means that the worker is gone. The guard then ends this process.
messages.on("error", () => {});

// User modules may read the arguments, and ours are not meant for them.
const [memoryBytes] = process.argv.splice(2);
// Shared flags: whether this thread is busy, and whether the guard has stopped polling.
const board = new GuardBoard();
const guard = startThread("worker/isolation/runner-guard", {
  memoryBytes: Number(memoryBytes),
  shared: board.shared,
} satisfies GuardData);
// The module is imported here, so that it loads while the guard starts. The guard's first message
// says that it is ready.
const [{ serveRunner }] = await Promise.all([import("./serve-runner.ts"), once(guard, "message")]);
guard.unref();
serveRunner({
  send: (message) => sendMessage(messages, message),
  receive: (listener) => onMessage(messages, listener),
  busy: (busy) => {
    if (board.setBusy(busy)) guard.postMessage("wake");
  },
  usedBytes: () => process.memoryUsage.rss(),
});
