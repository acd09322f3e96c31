/** Checks the rule U7 against the work that handlers really do; `sim/README.md` describes it. */
import type { TaskContext } from "../../src/task/define/context.ts";
import type { Finding } from "../oracle/finding.ts";
import type { HistoryCheck } from "../oracle/history-check.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Ledger, Run } from "../world/ledger.ts";

/** The key of the tasks whose work outlasts a cancel. Nobody retries or restarts them. */
export const UPLOAD_KEY = "upload";

/** An attempt at or below the task `root`, which has `replace`. */
interface Take {
  readonly root: string;
  readonly worker: string;
}

/** Follows the work at or below the tasks with that key, whatever the store says of it. */
export class WorkCheck {
  readonly findings: Finding[] = [];
  /** The tasks that the operator has cancelled with `undo: false`. */
  readonly released: Set<string>;
  readonly #history: HistoryCheck;
  /** By task id and fence. */
  readonly #takes = new Map<string, Take>();
  readonly #working = new Set<Take>();
  readonly #begun = new Set<string>();

  constructor(history: HistoryCheck, ledger: Ledger) {
    this.released = ledger.released;
    this.#history = history;
  }

  /** Notes the takes of one revision. */
  step(steps: readonly TaskStep[]): void {
    for (const { id, next, revision } of steps) {
      const root = id.split("/")[0] as string;
      const key = this.#history.tasks.get(root)?.spec?.replace?.key;
      if (next?.state !== "running" || key !== UPLOAD_KEY) continue;
      this.#takes.set(`${id}@${revision}`, { root, worker: next.worker ?? "" });
    }
  }

  /** A handler works until `work` resolves. */
  async during({ id, fence }: TaskContext, work: Promise<void>): Promise<void> {
    const take = this.#takes.get(`${id}@${fence}`);
    if (take) this.#working.add(take);
    await work;
    if (take) this.#working.delete(take);
  }

  /** The top-level tasks whose work goes on in a live worker. */
  working(): string[] {
    return [...this.#working]
      .filter((take) => this.#history.isAlive(take.worker))
      .map(({ root }) => root);
  }

  /** A handler starts. */
  started({ id, fence }: Run): void {
    const take = this.#takes.get(`${id}@${fence}`);
    if (take?.root !== id || this.#begun.has(id) || !this.#history.isAlive(take.worker)) return;
    this.#begun.add(id);
    const other = this.working().find((root) => root !== id && !this.released.has(root));
    if (other === undefined) return;
    const what = `it began while the work of ${other} went on`;
    this.findings.push({ invariant: "U7", revision: fence, subject: id, what });
  }
}
