/**
 * Connects the workflow engine to the worker that runs an attempt. The engine knows no worker, only
 * the interface `StepsHost`, which this class implements. Most members forward to the running
 * attempt or to one of four helpers: `journal` (the recorded steps), `commits` (writes to the
 * store), `slot` (waiting for steps) and `policy` (retries and timeouts).
 *
 * Each call of the handler gets its own `Workflow`, from `begin`, and `close` ends the attempt.
 * Usually there is one call. A *chunk* of `ctx.map` calls the handler once for each of its inputs.
 * And in a test app, a *rehearsal* replays the handler between steps and compares the calls, to
 * check that it is deterministic.
 */

import { onAbort } from "../../base/async/aborted.ts";
import type { BytesMax } from "../../base/values/payload.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import type { StateSeen } from "../../broker/moves/next-steps.ts";
import type { Write } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import { limitKey } from "../../task/keys/limit-keys.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { AttemptPolicy } from "./attempt-policy.ts";
import { AttemptSlot } from "./attempt-slot.ts";
import type { StepsHost } from "./engine/host.ts";
import { Journal } from "./engine/journal.ts";
import { Workflow } from "./engine/workflow.ts";
import { isTerminated } from "./no-undo-check.ts";
import type { ObservedCall } from "./rehearsal.ts";
import { CallTrace } from "./replay-check.ts";
import { StepCommits } from "./step-commits.ts";
import type { StepsOptions, StepsRun, StepsWorker } from "./steps-run.ts";

/** Hosts the calls of a handler in one attempt. */
export class AttemptSteps implements StepsHost {
  readonly store: StepsHost["store"];
  readonly runtime: StepsHost["runtime"];
  readonly giveUp: AbortSignal;
  readonly middleware: StepsHost["middleware"];
  readonly resultBytesMax: BytesMax;
  readonly nextSequence: StepsHost["nextSequence"];
  readonly run: StepsRun;
  readonly options: StepsOptions;
  readonly commits: StepCommits;
  readonly slot: AttemptSlot;
  readonly policy: AttemptPolicy;
  readonly journal: Journal;
  /** The current call of the handler, once it has used a step. */
  workflow: Workflow | undefined;
  /** A chunk's further writes at the end of the attempt, and its outcome if that is cut short. */
  chunk: { writes(): readonly Write[]; cut(outcome: Outcome): Outcome } | undefined;
  isClosed = false;
  /** In tests: the current call of the handler, and how to call it again. */
  rehearsed: { readonly call: ObservedCall; again(): void } | undefined;
  readonly #deps: StepsWorker;
  /** In tests: what each call of the handler has requested. */
  #traces: WeakMap<object, CallTrace> | undefined;
  /** In tests: a replay has requested other steps than the call before it. */
  #hasDiffered = false;
  /**
   * In tests: the event before which the handler was last replayed, and its number of steps then.
   */
  #lastReplay: { readonly revision: Revision; readonly steps: number };

  constructor(worker: StepsWorker, run: StepsRun, options: StepsOptions) {
    this.store = options.store;
    this.runtime = worker.runtime;
    this.giveUp = worker.giveUp;
    this.middleware = worker.middleware;
    this.resultBytesMax = worker.resultBytesMax;
    this.nextSequence = options.nextSequence;
    this.run = run;
    this.options = options;
    this.#deps = worker;
    this.commits = new StepCommits(worker, run);
    this.policy = new AttemptPolicy(worker, run, options);
    this.journal = new Journal(this);
    this.slot = new AttemptSlot(worker, run, this);
    this.#lastReplay = { revision: run.attempt.fence, steps: 0 };
    onAbort(run.signal, () => {
      // The attempt's timeout does not abort a running `ctx.step`, which has a timeout of its own.
      if (run.aborted !== "timeout") this.workflow?.abort(run.aborted ?? "cancelled");
      this.workflow?.loop.wake();
    });
  }

  get attempt(): StepsHost["attempt"] {
    return this.run.attempt;
  }

  get spec(): SpecRecord {
    return this.run.spec as SpecRecord;
  }

  get aborted(): StepsHost["aborted"] {
    return this.run.aborted;
  }

  get streams(): StepsHost["streams"] {
    return this.run.streams;
  }

  /** Lets each try of a step pay the task's budgets; `undefined` if the task has none. */
  get budgets(): StepsHost["budgets"] {
    const { permits, store, leaseLost } = this.#deps;
    const budgets = permits.budgetsOf(this.attempt);
    if (budgets.length === 0) return undefined;
    // Read the limit afresh: the worker's cache may lack a pause or a change made a moment ago.
    const refresh = async ({ name }: { readonly name: string }) => {
      const entry = await this.journal.withRetry(() => store.get(limitKey(name)));
      if (entry) permits.note(new Map([[entry.key, entry]]), entry.modRevision);
    };
    return {
      uncharged: () => permits.unchargedTry(this.attempt),
      charge: async (cost) => {
        try {
          await Promise.all(budgets.map(refresh));
          return this.isClosed ? undefined : await permits.chargeTry(this.attempt, cost);
        } catch (error) {
          if (leaseLost.aborted || this.giveUp.aborted) return undefined;
          throw error;
        }
      },
    };
  }

  get calledAt(): number {
    return this.run.handlerCalledAt;
  }

  /** Whether the handler has just been called, so that no timer or I/O can have run since. */
  get isBeforeIo(): boolean {
    return this.run.calledIn?.isOver === false;
  }

  /** Whether the handler has been called and has yet to reach its first `await`. */
  get isCalling(): boolean {
    return this.run.isCalling;
  }

  get skipsUndos(): boolean {
    return this.run.cancelRequest?.undo === false;
  }

  /**
   * `own`: the worker has got a cancel request. `found`: a write has met one, maybe an ancestor's.
   */
  get cancel(): StepsHost["cancel"] {
    if (this.run.cancelRequest) return "own";
    return this.commits.foundCancel ? "found" : undefined;
  }

  get isStopping(): boolean {
    return this.#deps.awake.isEnding || (this.aborted !== undefined && this.aborted !== "timeout");
  }

  get isStrict(): boolean {
    return this.options.isStrict;
  }

  get coder(): StepsWorker["coder"] {
    return this.#deps.coder;
  }

  /** The store without the decoding of the app's codec. */
  get encodedStore(): StepsWorker["store"] {
    return this.#deps.store;
  }

  /** Aborts when the store has lost writes, as in a restore. */
  get epochEnded(): AbortSignal {
    return this.#deps.epoch.ended;
  }

  get leaseLost(): AbortSignal {
    return this.#deps.leaseLost;
  }

  get hasLostLease(): boolean {
    return this.#deps.leaseLost.aborted;
  }

  /**
   * Creates the engine's state for one call of the handler. `prefix` begins the keys of its steps
   * in a chunk, and is otherwise empty. `isOver`: that call has ended already.
   */
  begin(prefix: string, isOver: boolean): Workflow {
    const workflow = new Workflow(this, this.journal, prefix);
    if (this.rehearsed && this.#deps.rehearsal?.traces) {
      this.#traces ??= new WeakMap();
      const trace = new CallTrace(workflow);
      this.#traces.set(workflow, trace);
      workflow.onRequest = (step, input) => trace.add(step, input);
    }
    if (!isOver) this.workflow = workflow;
    // Warns if the task's schema gives each replay another input, as with a random default.
    if (!isOver) this.#deps.inputCheck.begin(this.run.task, this.spec);
    if (isOver || this.isClosed) workflow.close(false);
    return workflow;
  }

  /** Ends the current call, and returns its workflow, if any. `continues`: a replay will follow. */
  endCall(continues = false): Workflow | undefined {
    const { workflow } = this;
    this.workflow = undefined;
    workflow?.close(continues);
    if (workflow) this.run.runs(true);
    return workflow;
  }

  /**
   * Ends the attempt: nothing more starts or is delivered. Resolves when no write is under way, to
   * the writes that the outcome must include.
   */
  async close({ kind }: Outcome): Promise<readonly Write[]> {
    this.isClosed = true;
    if (kind === "asleep" || kind === "succeeded") this.#checkReplay();
    if (kind !== "asleep") this.#deps.rehearsal?.traces?.delete(this.attempt.id);
    this.workflow?.close(false);
    if (this.workflow) this.#deps.inputCheck.compare(this.run.task, this.spec);
    this.slot.close();
    this.rehearsed?.call.end();
    const { journal } = this;
    // The journal may have queued records, such as the deadlines of sleeps, which the next attempt
    // must keep (rule 2 in `worker/steps/engine/README.md`). Drop them if the task has succeeded,
    // is cancelled or is lost.
    if (kind === "succeeded" || kind === "cancelled" || this.aborted === "lease-lost") {
      journal.takeNotes();
    }
    await journal.flush().catch(() => {});
    return [...(this.chunk?.writes() ?? []), ...journal.lastWrites];
  }

  /**
   * The success of a child task that this worker has just stored under `key`, which saves a read.
   */
  ownSuccess(key: string): StateSeen | undefined {
    return this.#deps.notifier.successAt(key);
  }

  /** Called before the handler receives an event, such as the result of a step. */
  delivers(): void {
    this.run.delivers();
  }

  /**
   * Called before the event with this revision is delivered. In a test, it may replay the handler
   * instead, and then returns true. In production it always returns false.
   */
  replays(revision: Revision, isSafe: () => boolean): boolean {
    const { rehearsed, workflow } = this;
    if (!rehearsed || !workflow || revision <= this.#lastReplay.revision) return false;
    if (rehearsed.call.doesIo || !isSafe()) return false;
    const steps = workflow.steps.size;
    if (!this.#deps.rehearsal?.replays(steps, this.#lastReplay.steps)) return false;
    this.#lastReplay = { revision, steps };
    this.#checkReplay();
    // The test has failed. Each further replay would run the steps that differ once more.
    if (this.#hasDiffered) return false;
    rehearsed.again();
    return true;
  }

  /** Shows the streams of the child task of step `key` among those of this task. */
  shows(key: string, name: string, prefix: string): void {
    this.run.usesStreams(prefix).shows(key, name);
  }

  /** Retracts the stream output of steps that are to run again, before their tasks are removed. */
  forgets(steps: ReadonlyMap<string, unknown>): Promise<void> {
    return this.run.forgetShown((step) => steps.has(step));
  }

  /** Whether a cancel without undos has ended this task or one of its ancestors. */
  isTerminated(): Promise<boolean> {
    return isTerminated(this.#deps, this.attempt, this.spec);
  }

  /** Called when an error pauses the workflow. In a test app, that fails the test. */
  pauses(error: unknown): void {
    this.#deps.rehearsal?.fail(error);
  }

  /** In tests: compares the call that is ending with the one before it. */
  #checkReplay(): void {
    const { rehearsal } = this.#deps;
    if (!rehearsal?.traces || !this.rehearsed || this.rehearsed.call.doesIo || this.cancel) return;
    const earlier = rehearsal.traces.get(this.attempt.id);
    // A replay may return before its first step.
    const workflow = this.workflow ?? (earlier && this.begin("", true));
    const trace = workflow && this.#traces?.get(workflow);
    if (!trace) return;
    rehearsal.traces.set(this.attempt.id, trace);
    const error = earlier && trace.differenceFrom(earlier);
    if (!error) return;
    this.#hasDiffered = true;
    rehearsal.fail(error);
  }

  /** Ends the attempt with this outcome, and abandons the handler where it waits. */
  leave(outcome: Outcome): void {
    this.run.leave(outcome);
  }

  /** Ends the attempt as if the handler had thrown `error`. */
  fail(error: unknown): void {
    this.run.leave(this.options.verdict(error, 1, undefined));
  }
}
