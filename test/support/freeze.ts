import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { openGate } from "../../src/store/embedded/gate.ts";
import { HANG_MS } from "./hang.ts";

const EMBEDDED = "embedded:";

/**
 * Suspends a process with SIGSTOP, at a moment when it does not write to its store.
 *
 * A process that is suspended during a write to an embedded store keeps the write lock, and nobody
 * can even end its lease (`docs/operating/stores.md`). So the lock is held here until all threads
 * of the process have stopped.
 */
export function freeze(pid: number, store: string): void {
  if (!store.startsWith(EMBEDDED)) {
    process.kill(pid, "SIGSTOP");
    return;
  }
  const gate = openGate(store.slice(EMBEDDED.length));
  try {
    gate.enter(() => {
      process.kill(pid, "SIGSTOP");
      const until = performance.now() + HANG_MS;
      while (!hasStopped(pid)) {
        if (performance.now() > until) throw new Error(`Process ${pid} did not stop.`);
      }
    });
  } finally {
    gate.close();
  }
}

function hasStopped(pid: number): boolean {
  if (process.platform !== "linux") {
    return execFileSync("ps", ["-o", "state=", "-p", `${pid}`], { encoding: "utf8" })[0] === "T";
  }
  return readdirSync(`/proc/${pid}/task`).every((thread) =>
    /^State:\s+T/m.test(readFileSync(`/proc/${pid}/task/${thread}/status`, "utf8")),
  );
}
