import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const READS_MAX = 1_000;

/** Whether a process runs. One that has ended and waits for its parent to notice does not. */
export function isAlive(pid: number): boolean {
  return /^[^ZX]/.test(stateOf(pid));
}

/** The letter by which the system names it; empty if there is no such process. */
function stateOf(pid: number): string {
  if (!existsSync("/proc/self")) {
    return spawnSync("ps", ["-o", "stat=", "-p", `${pid}`], { encoding: "utf8" }).stdout.trim();
  }
  try {
    return /^State:\s+(.)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? "";
  } catch {
    return "";
  }
}

/** Waits for the end of a process that is nobody's child here; the system tells of none. */
export async function untilDead(pid: number): Promise<void> {
  for (let look = 0; look < READS_MAX; look += 1) {
    if (!isAlive(pid)) return;
    await sleep(10);
  }
  throw new Error(`Process ${pid} is still there.`);
}
