/** Checks when methods begin, and what becomes of their output: A5 to A7, A10, A12, A16, A17. */
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import { nodeKey } from "../../src/task/keys/node-keys.ts";
import type { TaskView } from "../../src/task/read/view.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Journal, MethodRun } from "./journal.ts";
import { callsAgent } from "./tasks.ts";

/** Checks the calls of one world. */
export class CallCheck {
  readonly #journal: Journal;
  readonly #storage: MemoryStorage;
  /** By task, the revision at which it was last taken. */
  readonly #takenAt = new Map<string, number>();

  constructor(journal: Journal, storage: MemoryStorage) {
    this.#journal = journal;
    this.#storage = storage;
    journal.events.on("begin", (run) => {
      const earlier = journal.runs.filter(({ id, isUnrecorded }) => id === run.id && !isUnrecorded);
      for (const before of earlier) this.#checkRepeat(before, run);
      if (earlier.length === 0) this.#checkExpiry(run);
      run.signal.addEventListener("abort", () => this.#checkAbort(run));
    });
    journal.events.on("change", (step) => {
      this.#checkRescue(step);
      this.#checkSuccess(step);
      this.#checkMethod(step);
    });
  }

  /** At the end: a task shows the result of an agent that has lived on, or has come back. */
  checkResult({ id, state, lateResult }: TaskView): void {
    const journal = this.#journal;
    const run = journal.runs.findLast((each) => each.id === id);
    if (run?.isUnrecorded) return;
    if (run?.end !== "returned" || !callsAgent(run.kind) || journal.isForgotten(run)) return;
    if (state === "succeeded" || lateResult || run.job.serial !== journal.jobOf(id).serial) return;
    if (run.hasRebooted) journal.fail("A12", id, "it does not show that its node is back");
    else if (!run.life.dead) journal.fail("A10", id, "its result is thrown away");
  }

  /** At the end: a log has no line twice, and has the last line of a method or marks the gap. */
  checkLog({ id, state, resolved }: TaskView, lines: readonly string[]): void {
    const journal = this.#journal;
    if (journal.runs.some((run) => run.id === id && run.isUnrecorded)) return;
    const own = lines.filter((line) => !line.startsWith("…") && !line.startsWith("etask:"));
    if (new Set(own).size < own.length) journal.fail("A17", id, `its log repeats lines: ${lines}`);
    const runs = journal.runs.filter((run) => run.id === id && run.end === "returned");
    const logged = runs.filter(({ kind, hasRebooted }) => callsAgent(kind) && !hasRebooted);
    if (state !== "succeeded" || resolved || logged.length === 0) return;
    const hasEnd = logged.some(({ number }) => own.includes(`ends ${number}`));
    // Only a late result, which a manual retry takes, is stored without its log.
    const isMarked = journal.generationOf(id) > 1 && lines.some((line) => line.startsWith("…"));
    if (!hasEnd && !isMarked) journal.fail("A17", id, `its log lacks its end: ${lines}`);
  }

  #checkRepeat(before: MethodRun, { id, kind, job, generation, node, fence }: MethodRun): void {
    const journal = this.#journal;
    const isRetried = before.generation !== generation;
    if (!isRetried && journal.history.tasks.get(id)?.spec?.atMostOnce) {
      journal.fail("A6", id, "it begins twice");
    }
    if (!callsAgent(kind) || journal.isForgotten(before)) return;
    const isSameWork = before.job.serial === job.serial;
    const hasResult = before.end === "returned" && !before.life.dead && !before.call.isLost;
    // A node that was presumed dead may store its result while another one is being called.
    const isStored = (before.call.resultAt ?? Infinity) < (before.node === node ? Infinity : fence);
    if (isSameWork && (hasResult || isStored || before.hasRebooted)) {
      journal.fail(isRetried ? "A12" : "A5", id, "it begins again, although it was finished");
    }
    // A new input may name another node.
    if (journal.isActive(before) && (isSameWork || job.labels || before.node === node)) {
      journal.fail("A12", id, "it begins while it still runs");
    }
  }

  /** The first and the last node have every method. */
  #checkMethod({ id, next, before, task, revision }: TaskStep): void {
    if (next?.state === "running") this.#takenAt.set(id, revision);
    if (next?.error?.code !== "AGENT_METHOD_UNKNOWN" || before?.state !== "running") return;
    const takenAt = this.#takenAt.get(id) ?? 0;
    const isKnown = (node: string) =>
      (this.#storage.get(nodeKey(node))?.createRevision ?? Infinity) < takenAt;
    if (task.spec?.name !== "scrub" || ["n1", "n3"].some(isKnown)) {
      this.#journal.fail("A16", id, "it fails for a method that a known node has");
    }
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
    if (next?.state !== "succeeded" || next.resolved || !callsAgent(journal.kindOf(id))) return;
    const { serial } = journal.jobOf(id);
    const hasRun = journal.runs.some((run) => run.id === id && run.job.serial === serial);
    // A reboot has no result if it ended its agent before that was stored.
    if (!hasRun || (next.result ?? serial) !== serial) {
      journal.fail("A12", id, `it succeeds with ${next.result}, but its job is ${serial}`);
    }
  }
}
