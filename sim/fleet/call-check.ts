/** Checks when methods begin, and what becomes of their results: A5 to A8, A10 and A12. */
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import type { TaskView } from "../../src/task/read/view.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Journal, MethodRun } from "./journal.ts";
import { namesNode } from "./tasks.ts";

/** Checks the calls of one world. */
export class CallCheck {
  readonly #journal: Journal;
  readonly #storage: MemoryStorage;

  constructor(journal: Journal, storage: MemoryStorage) {
    this.#journal = journal;
    this.#storage = storage;
    journal.events.on("begin", (run) => {
      const earlier = journal.runs.filter(({ id }) => id === run.id);
      for (const before of earlier) this.#checkRepeat(before, run);
      if (earlier.length === 0) this.#checkExpiry(run);
      run.signal.addEventListener("abort", () => this.#checkAbort(run));
    });
    journal.events.on("change", (step) => {
      this.#checkRescue(step);
      this.#checkSuccess(step);
    });
  }

  /** At the end: a task shows the result of an agent that has lived on, or has come back. */
  checkResult({ id, state, lateResult }: TaskView): void {
    const journal = this.#journal;
    const run = journal.runs.findLast((each) => each.id === id);
    if (run?.end !== "returned" || !namesNode(run.kind) || journal.isForgotten(run)) return;
    if (state === "succeeded" || lateResult || run.job.serial !== journal.jobOf(id).serial) return;
    if (run.hasRebooted) journal.fail("A12", id, "it does not show that its node is back");
    else if (!run.life.dead) journal.fail("A10", id, "its result is thrown away");
  }

  /** At the end of a world without faults: a node began its tasks in the order of `ids`. */
  checkOrder(node: string, ids: readonly string[]): void {
    const journal = this.#journal;
    const asked = ids.filter((id) => journal.jobOf(id).node === node);
    const begun = journal.runs.filter((run) => run.node === node).map(({ id }) => id);
    if (asked.join() !== begun.join()) journal.fail("A8", node, `it began ${begun}`);
  }

  #checkRepeat(before: MethodRun, { id, kind, job, generation, life }: MethodRun): void {
    const journal = this.#journal;
    const isRetried = before.generation !== generation;
    if (!isRetried && journal.history.tasks.get(id)?.spec?.atMostOnce) {
      journal.fail("A6", id, "it begins twice");
    }
    if (before.job.serial !== job.serial || !namesNode(kind) || journal.isForgotten(before)) return;
    const hasResult = before.end === "returned" && before.life === life && !before.call.isLost;
    if (hasResult || before.call.hasStoredResult || before.hasRebooted) {
      journal.fail(isRetried ? "A12" : "A5", id, "it begins again, although it was finished");
    }
    if (journal.isActive(before)) journal.fail("A12", id, "it begins while it still runs");
  }

  #checkExpiry({ id, call, life }: MethodRun): void {
    const journal = this.#journal;
    const { expiresAt = Infinity } = journal.history.tasks.get(id)?.spec ?? {};
    // An expiry is a date, which a node can only compare with its own clock.
    if (!call.isLost && EPOCH_MS + journal.now + Math.min(0, life.skewMs) > expiresAt + 5) {
      journal.fail("A7", id, "it begins after its expiry");
    }
  }

  #checkAbort({ id, signal, end, generation }: MethodRun): void {
    const journal = this.#journal;
    if (end || signal.reason?.reason !== "lease-lost") return;
    const { state } = journal.history.tasks.get(id) ?? {};
    if (state?.state === "running" && state.began && generation === journal.generationOf(id)) {
      journal.fail("A6", id, "it is aborted for a lost lease, although it holds its task");
    }
  }

  #checkRescue({ id, next }: TaskStep): void {
    const isUnknown = next?.reason === "worker-lost" && next.error?.code === "OUTCOME_UNKNOWN";
    if (isUnknown && this.#storage.get(`reclaimed/${next.worker}`)) {
      this.#journal.fail("A6", id, "a rescuer fails it, although it is reclaimed");
    }
  }

  /** A retry must not take the result of another input. */
  #checkSuccess({ id, next }: TaskStep): void {
    const journal = this.#journal;
    if (next?.state !== "succeeded" || next.resolved || !namesNode(journal.kindOf(id))) return;
    const { serial } = journal.jobOf(id);
    const hasRun = journal.runs.some((run) => run.id === id && run.job.serial === serial);
    // A reboot has no result if it ended its agent before that was stored.
    if (!hasRun || (next.result ?? serial) !== serial) {
      journal.fail("A12", id, `it succeeds with ${next.result}, but its job is ${serial}`);
    }
  }
}
