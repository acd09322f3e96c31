import type { WatchBatch } from "../../src/store/store.ts";
import { stoppingKey } from "../../src/task/processes/stopping-key.ts";
import type { Finding } from "./finding.ts";
import type { TaskStep } from "./task-step.ts";

/** Losses after which a task fails: if it was its worker's only task, and if it was not. */
const LOST_ALONE = 3;
const LOST_BESIDE = 5;

/**
 * Checks that a task fails because of vanished workers only if it may have ended them. So it was
 * lost several times, with workers that nobody had told to stop, and in the end as the only task,
 * or more often than chance explains. For a task with steps, the losses since the last remembered
 * step count.
 */
export class BlameCheck {
  readonly findings: Finding[] = [];
  readonly #stopping = new Set<string>();
  /** The running tasks of each worker, and the number of tasks rescued from it. */
  readonly #running = new Map<string, Set<string>>();
  readonly #rescued = new Map<string, number>();
  readonly #losses = new Map<string, number>();

  /** Checks one revision. */
  step({ revision, events }: WatchBatch, steps: readonly TaskStep[]): void {
    for (const { id, before, next } of steps) {
      const from = before?.state === "running" ? (before.worker ?? "") : undefined;
      if (from !== undefined && next?.by !== undefined && next.by !== before?.by) {
        if (!this.#stopping.has(from)) this.#losses.set(id, (this.#losses.get(id) ?? 0) + 1);
        if (next.error?.code === "WORKER_LOST") this.#judge(revision, id, from);
        this.#rescued.set(from, (this.#rescued.get(from) ?? 0) + 1);
      }
      if (from !== undefined) this.#running.get(from)?.delete(id);
      if (next?.state === "running") this.#runningOf(next.worker ?? "").add(id);
    }
    for (const { type, key } of events) {
      // Losses before a remembered step no longer count.
      const flow = /^step\/([^#]+)#/.exec(key)?.[1];
      if (type === "put" && flow !== undefined) this.#losses.delete(flow);
      const worker = /^hand\/([^/]+)\//.exec(key)?.[1] ?? "";
      if (type === "put" && key === stoppingKey(worker)) this.#stopping.add(worker);
    }
  }

  #judge(revision: number, subject: string, worker: string): void {
    const losses = this.#losses.get(subject) ?? 0;
    const beside = (this.#rescued.get(worker) ?? 0) + this.#runningOf(worker).size - 1;
    if (losses >= (beside === 0 ? LOST_ALONE : LOST_BESIDE)) return;
    const what = `it is blamed for ${losses} lost workers; the last one ran ${beside} others`;
    this.findings.push({ invariant: "I11", revision, subject, what });
  }

  #runningOf(worker: string): Set<string> {
    const running = this.#running.get(worker) ?? new Set<string>();
    this.#running.set(worker, running);
    return running;
  }
}
