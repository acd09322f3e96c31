/** The invariants of calls, judged by what methods do and what the store records. */

import type { WatchBatch } from "../../src/store/store.ts";
import { acceptanceIn } from "../../src/task/acceptances.ts";
import { nameOfKey } from "../../src/task/keys/keyspace.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import type { Life, Scheduler } from "../engine/scheduler.ts";
import type { Finding } from "../oracle/finding.ts";
import type { HistoryCheck } from "../oracle/history-check.ts";

/** One run of a method, or of a handler with `atMostOnce`. */
export interface MethodRun {
  readonly id: string;
  readonly life: Life;
  readonly signal: AbortSignal;
  end?: "returned" | "threw";
  /** The store says that its agent is gone, so its permits are free. */
  isLost?: boolean;
}

/** Checks the runs of one world. */
export class NodeCheck {
  readonly findings: Finding[] = [];
  readonly runs: MethodRun[] = [];
  readonly #history: HistoryCheck;
  readonly #scheduler: Scheduler;
  /** The tasks whose result an agent has stored, and those whose call was found lost. */
  readonly #stored = new Set<string>();
  readonly #lost = new Set<string>();
  readonly #drained = new Set<string>();
  /** By node, the task that has rebooted it, until its next life has registered. */
  readonly #down = new Map<string, { readonly id: string; readonly life: string | undefined }>();
  readonly #lives = new Map<string, string>();

  constructor(history: HistoryCheck, scheduler: Scheduler) {
    this.#history = history;
    this.#scheduler = scheduler;
  }

  /** Runs a method, and judges its start. */
  async during<T>(
    id: string,
    life: Life,
    signal: AbortSignal,
    method: () => Promise<T>,
  ): Promise<T> {
    const run: MethodRun = { id, life, signal, isLost: this.#lost.has(id) };
    this.#scheduler.note(`${life.name} begins ${id}`);
    this.#begins(run);
    this.runs.push(run);
    try {
      const result = await method();
      run.end = "returned";
      return result;
    } finally {
      run.end ??= "threw";
      this.#scheduler.note(`${life.name} ends ${id}: ${run.end}`);
    }
  }

  /** A method reboots its node. */
  goesDown(id: string, node: string): void {
    const others = [...this.#down.values()].filter((other) => !this.#lost.has(other.id));
    if (others.length > 0 && !this.#lost.has(id)) {
      this.#find("A4", id, `it reboots while ${others[0]?.id} does`);
    }
    this.#down.set(node, { id, life: this.#lives.get(node) });
  }

  /** Takes one revision. */
  step({ events }: WatchBatch): void {
    for (const event of events) {
      const { key, type } = event;
      if (key.startsWith("drain/"))
        this.#drained[type === "put" ? "add" : "delete"](nameOfKey(key));
      if (type !== "put") continue;
      if (/^agent\/\w/.test(key)) this.#registers(nameOfKey(key), event.entry.value);
      const { agent = "", id = "", record } = acceptanceIn(event.entry) ?? {};
      if (!record) continue;
      if (!record.end && this.#drained.has(agent)) this.#find("A9", id, `${agent} is drained`);
      if (!record.end) this.#lost.delete(id);
      if (record.end?.is === "result") this.#stored.add(id);
      if (record.end?.is !== "lost") continue;
      this.#lost.add(id);
      for (const run of this.runs) if (run.id === id) run.isLost = true;
    }
  }

  #registers(node: string, value: Uint8Array): void {
    const { incarnation } = JSON.parse(Buffer.from(value).toString());
    this.#lives.set(node, incarnation);
    if (this.#down.get(node)?.life !== incarnation) this.#down.delete(node);
  }

  #begins({ id, isLost }: MethodRun): void {
    const { spec } = this.#history.tasks.get(id) ?? {};
    const isFirst = !this.runs.some((run) => run.id === id);
    if (this.#stored.has(id))
      this.#find("A5", id, "it begins again, although its result is stored");
    if (spec?.atMostOnce && !isFirst) this.#find("A6", id, "it begins twice");
    if (isFirst && !isLost && EPOCH_MS + this.#scheduler.now > (spec?.expiresAt ?? Infinity) + 5) {
      this.#find("A7", id, "it begins after its expiry");
    }
    const hasLimit = (task: string) =>
      this.#history.tasks.get(task)?.spec?.limits?.[0]?.name === "disks";
    // An agent that stops abandons the methods that ignore it, and its process ends.
    const counts = ({ end, life, signal, ...run }: MethodRun) =>
      !end && !life.dead && !run.isLost && signal.reason?.reason !== "stopping" && hasLimit(run.id);
    const others = this.runs.filter(counts).map((run) => run.id);
    if (hasLimit(id) && !isLost && others.length >= 2)
      this.#find("A4", id, `it begins beside ${others}`);
  }

  #find(invariant: Finding["invariant"], subject: string, what: string): void {
    this.findings.push({ invariant, revision: 0, subject, what });
  }
}
