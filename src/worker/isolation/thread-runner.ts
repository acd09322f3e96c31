/**
 * The worker's side of a *runner* thread, which runs isolated tasks: starts it, exchanges messages
 * with it, and explains its end. The thread itself begins in `runner-thread.ts`.
 *
 * User code in the thread can post to `parentPort`. So the thread first sends a *greeting* with a
 * private port, and all further messages use that.
 */

import { type MessagePort, receiveMessageOnPort } from "node:worker_threads";
import { startThread } from "../../base/thread.ts";
import type { FromRunner, ThreadGreeting, ToRunner } from "./protocol.ts";
import type { RunnerBody, RunnerBodyEvents } from "./runner-body.ts";
import { flagsForThread } from "./runner-flags.ts";

/** Starts a thread that runs isolated tasks and whose heap may use `memoryBytes`. */
export function startThreadRunner(memoryBytes: number, events: RunnerBodyEvents): RunnerBody {
  const thread = startThread("worker/isolation/runner-thread", undefined, {
    flags: flagsForThread(process.execArgv),
    resourceLimits: { maxOldGenerationSizeMb: Math.round(memoryBytes / 1_048_576) },
  });
  const id = thread.threadId;
  let error: (Error & { readonly code?: string }) | undefined;
  let port: MessagePort | undefined;
  // Only the first greeting, which carries the port, is used. Messages from user code are dropped.
  thread.on("message", (message: Partial<ThreadGreeting> | undefined) => {
    if (port || !message?.etaskPort) return;
    port = message.etaskPort;
    port.on("message", (message: FromRunner) => events.message(message)).unref();
  });
  thread.on("error", (thrown: Error) => {
    error = thrown;
  });
  thread.once("exit", (code) => {
    // Before `exit`, Node delivers pending messages only for `parentPort`, so drain our port here.
    const next = () => port && receiveMessageOnPort(port);
    for (let last = next(); last; last = next()) events.message(last.message);
    const outOfMemory = error?.code === "ERR_WORKER_OUT_OF_MEMORY";
    const how = error ? `ended: ${error.message}` : `exited with code ${code}`;
    events.ended({ how, outOfMemory, cause: error });
  });
  return {
    id,
    send: (message: ToRunner) => port?.postMessage(message),
    // Sets whether the thread keeps the worker's process alive.
    hold: (keepsAlive) => (keepsAlive ? thread.ref() : thread.unref()),
    kill: () => {
      thread.terminate();
    },
  };
}
