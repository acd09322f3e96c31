import { type ChildProcess, fork } from "node:child_process";
import type { Socket } from "node:net";
import { fileURLToPath } from "node:url";
import { threadEntryOf } from "../../base/thread.ts";
import { shownBytes } from "../../base/values/byte-size.ts";
import { LIFELINE_FD, lastWord, OTHER_BYTES } from "./lifeline.ts";
import { MESSAGES_FD, onMessage, sendMessage } from "./message-pipe.ts";
import type { FromRunner, ToRunner } from "./protocol.ts";
import type { RunnerBody, RunnerBodyEvents, RunnerEnd } from "./runner-body.ts";
import { flagsForProcess } from "./runner-flags.ts";

const HEARD_LENGTH_MAX = 256;
/** Signals with which V8 ends a process whose heap is full. */
const ABORTS: readonly string[] = ["SIGABRT", "SIGTRAP", "SIGILL"];

/** Starts a process that runs isolated tasks and may use `memoryBytes` in all. */
export function startProcessRunner(memoryBytes: number, events: RunnerBodyEvents): RunnerBody {
  const child = forkRunner(memoryBytes);
  // Missing if the system could not start the process.
  const pipes = (child.stdio ?? []) as readonly unknown[] as readonly (Socket | null)[];
  const [lifeline, messages] = [pipes[LIFELINE_FD], pipes[MESSAGES_FD]];
  let received = "";
  lifeline?.on("data", (bytes) => {
    received = (received + bytes).slice(-HEARD_LENGTH_MAX);
  });
  lifeline?.on("error", () => {});
  if (messages) onMessage<FromRunner>(messages, (message) => events.message(message));
  // Fails if the process has just ended, which `close` reports.
  messages?.on("error", () => {});
  // Drops what user code passes to `process.send`. Without a listener, Node would keep it.
  child.on("message", () => {});
  child.on("error", (error) => {
    if (child.pid !== undefined) return;
    const how = `could not be started: ${error.message}`;
    events.ended({ how, outOfMemory: false, cause: error });
  });
  // No answer can come any more, and programs that the handler has started must not stay.
  messages?.once("close", () => killGroup(child));
  // Not `exit`, after which messages may still arrive.
  child.once("close", (code, signal) => {
    if (child.pid !== undefined) events.ended(endOf(code, signal, received));
  });
  lifeline?.unref();
  return {
    id: child.pid ?? 0,
    send: (message: ToRunner) => {
      if (messages) sendMessage(messages, message);
    },
    hold: (held) => {
      child[held ? "ref" : "unref"]();
      messages?.[held ? "ref" : "unref"]();
      // Bun has no such functions, and needs none.
      child.channel?.[held ? "ref" : "unref"]?.();
    },
    kill: () => killGroup(child),
  };
}

/**
 * Starts the process as leader of its own process group, so that Ctrl-C in the terminal reaches
 * only the worker, and everything that the handler starts dies with the runner.
 */
function forkRunner(memoryBytes: number): ChildProcess {
  const { url, execArgv } = threadEntryOf("worker/isolation/runner-process");
  const heapMb = Math.round((memoryBytes - OTHER_BYTES) / 1_048_576);
  return fork(fileURLToPath(url), [String(memoryBytes)], {
    execArgv: [...flagsForProcess(process.execArgv), ...execArgv, `--max-old-space-size=${heapMb}`],
    // On Windows, a read from a "pipe" can block a write to it. Elsewhere the two are the same.
    stdio: ["ignore", "inherit", "inherit", "ipc", "overlapped", "overlapped"],
    detached: true,
  });
}

function killGroup(child: ChildProcess): void {
  if (child.pid === undefined) return;
  try {
    process.kill(-child.pid, "SIGKILL");
  } catch {
    // There is no group: this is Windows, or the process has ended already.
    child.kill("SIGKILL");
  }
}

function endOf(code: number | null, signal: string | null, received: string): RunnerEnd {
  const last = lastWord(received);
  if (last?.word === "over") {
    return { how: `used ${shownBytes(last.bytes)} of memory`, outOfMemory: true };
  }
  if (signal === null) return { how: `exited with code ${code}`, outOfMemory: false };
  if (last?.word === "nearly" && ABORTS.includes(signal)) {
    const how = `used at least ${shownBytes(last.bytes)} of memory, and its heap was full`;
    return { how, outOfMemory: true };
  }
  return { how: `was killed by ${signal}`, outOfMemory: false };
}
