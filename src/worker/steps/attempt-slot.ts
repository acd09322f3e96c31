/**
 * Manages a workflow's slot in its worker while the handler waits for steps. The workflow engine
 * calls these methods.
 *
 * A handler that waits for nothing but steps *rests*: it frees its slot but stays in memory,
 * because one of its branches may still be doing I/O. `wait` blocks until a step may have ended,
 * and `resume` gets a slot back. After `awakeTimeoutMs` without activity, the task goes to *sleep*:
 * its attempt ends, and a later one replays the handler. If a branch continues after that, the task
 * is woken with a larger `awakeTimeoutMs`.
 */
import { isDeepStrictEqual } from "node:util";
import type { CancelTimer } from "../../base/time/clock.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { bellKey } from "../../task/keys/step-keys.ts";
import type { HostSlot, Pause } from "./engine/host.ts";
import type { Journal } from "./engine/journal.ts";
import type { Step } from "./engine/step.ts";
import { type AwakeWait, TASKS_MAX } from "./engine/waits.ts";
import type { Workflow } from "./engine/workflow.ts";
import type { ObservedCall } from "./rehearsal.ts";
import { StepProgress } from "./step-progress.ts";
import type { StepsOptions, StepsRun, StepsWorker } from "./steps-run.ts";

/** Polling interval for open steps while the handler is active or has too many to watch. */
const POLL_MS = 500;
/** With too many steps to watch, completions within this window share one read. */
const COLLECT_MS = 20;
const TIMER_MS_MAX = 86_400_000;
/** Margin added to `awakeTimeoutMs` when a branch continues after its task went to sleep. */
const SLACK_MS = 1_000;
/**
 * What a handler waits for is stored after this long, for users to see, unless it ends soon after.
 */
const SHOWN_AFTER_MS = 1_000;

/** The fields of `AttemptSteps` that its slot reads. */
interface SlotOwner {
  readonly options: StepsOptions;
  /** The workflow's recorded steps. */
  readonly journal: Journal;
  readonly workflow: Workflow | undefined;
  /** In tests: observes whether the handler is doing I/O of its own. */
  readonly rehearsed: { readonly call: ObservedCall } | undefined;
}

/** Frees the slot of a handler while it waits for steps, and gets one back afterwards. */
export class AttemptSlot implements HostSlot {
  readonly #deps: StepsWorker;
  readonly #run: StepsRun;
  readonly #owner: SlotOwner;
  readonly #progress: StepProgress;
  /** Set while the handler rests. Removes it from the worker's list of resting handlers. */
  #endRest: (() => void) | undefined;
  /** The worker has asked the task to sleep now, because it stops or has too many in memory. */
  #isEvicted = false;
  #hasRequestedWake = false;
  /** What the resting handler waits for, and when to store that; `Infinity` once it is stored. */
  #currentWait: { readonly wait: AwakeWait; showAt: number } | undefined;

  constructor(worker: StepsWorker, run: StepsRun, owner: SlotOwner) {
    this.#deps = worker;
    this.#run = run;
    this.#owner = owner;
    this.#progress = new StepProgress(worker, run);
  }

  /** How much longer the handler may rest after `idleMs` without activity; 0 means to sleep now. */
  restMs(idleMs: number): number {
    if (this.#isEvicted || this.#run.aborted) return 0;
    const testMinimumMs = this.#deps.rehearsal?.awakeMs(this.#owner.workflow?.steps.size ?? 0) ?? 0;
    const leftMs = Math.max(testMinimumMs, this.#owner.options.awakeTimeoutMs) - idleMs;
    return Math.max(leftMs, this.#owner.rehearsed?.call.doesIo ? 1 : 0);
  }

  /**
   * Waits up to `ms`, until `wakeup` fires, or until a child task or a signal may have news.
   * Returns whether the engine should read the open steps again.
   */
  async wait({ waits, ms, rests, wakeup }: Pause): Promise<boolean> {
    const { clock } = this.#deps.runtime;
    const until = clock.monotonic() + ms;
    // Update the progress from the steps. The result says when to do so again.
    const progressMs = await this.#owner.journal.withRetry(() => this.#progress.awake(this.#steps));
    const showMs = this.#noteWait(rests ? waits.awake : undefined);
    const keys = [...waits.tasks.keys()].map((id) => taskKey(id, "state"));
    // Signals and failed children write the *bell* key, so one watch covers them all.
    if (waits.needsBell) keys.push(bellKey(this.#run.attempt.id));
    const watches = waits.tasks.size <= TASKS_MAX;
    let needsRead = false;
    const timers: CancelTimer[] = [];
    const requestRead = () => {
      needsRead = true;
      wakeup.wake();
    };
    // Each read fetches all open steps, so wait briefly to collect several completions.
    const requestReadSoon = () => {
      if (!needsRead) timers.push(clock.after(COLLECT_MS, requestRead));
      needsRead = true;
    };
    const unsubscribe = this.#deps.notifier.listen(
      keys,
      watches ? waits.seenAt : undefined,
      watches ? requestRead : requestReadSoon,
    );
    // Poll too, unless the handler rests and all of its keys are watched.
    if (keys.length > 0 && !(rests && watches)) timers.push(clock.after(POLL_MS, requestRead));
    if (Number.isFinite(showMs)) timers.push(clock.after(showMs, () => this.#storeWait()));
    const leftMs = Math.min(Math.max(0, until - clock.monotonic()), progressMs, TIMER_MS_MAX);
    await wakeup.waitFor(leftMs, clock, this.#deps.giveUp);
    for (const cancel of timers) cancel();
    unsubscribe();
    return needsRead;
  }

  /**
   * Notes what the handler waits for. If that has changed, clears the stored wait. Returns the
   * delay until the new one is to be stored, or `Infinity` if nothing is.
   */
  #noteWait(wait: AwakeWait | undefined): number {
    const { clock } = this.#deps.runtime;
    if (!isDeepStrictEqual(wait, this.#currentWait?.wait)) {
      if (this.#currentWait?.showAt === Infinity) this.#run.waits(undefined);
      const isShort = !wait || (wait.until ?? Infinity) - clock.now() <= 2 * SHOWN_AFTER_MS;
      this.#currentWait = isShort
        ? undefined
        : { wait, showAt: clock.monotonic() + SHOWN_AFTER_MS };
    }
    return Math.max(0, Math.ceil((this.#currentWait?.showAt ?? Infinity) - clock.monotonic()));
  }

  #storeWait(): void {
    if (!this.#currentWait) return;
    this.#currentWait.showAt = Infinity;
    this.#run.waits(this.#currentWait.wait);
  }

  /**
   * Called before the handler continues. If it has freed its slot, resolves to whether it has one
   * again; otherwise returns `undefined`.
   */
  resume(): Promise<boolean> | undefined {
    this.#noteWait(undefined);
    if (!this.#endRest) return undefined;
    const regain = async () => {
      // Pausing a queue also keeps handlers that are still in memory from resuming, as if they had
      // to be replayed (rule 1 in `worker/steps/engine/README.md`).
      if (this.#deps.settings.of(this.#run.attempt.position.queue).record.paused) return false;
      const hasSlot = (await this.#run.slot?.regain()) ?? true;
      if (hasSlot) this.#endRest?.();
      return hasSlot;
    };
    return regain();
  }

  /**
   * Updates the progress before a sleep. `share` is the percentage that each child task is worth.
   */
  beforeSleep(): Promise<{ readonly share?: number }> {
    return this.#owner.journal.withRetry(() => this.#progress.asleep(this.#steps));
  }

  /** Called when a branch continues after the task went to sleep. Wakes the task, once. */
  onLateActivity(idleMs: number): void {
    if (!this.#hasRequestedWake)
      this.#owner.options.wake(2 * Math.max(idleMs, this.#owner.options.awakeTimeoutMs) + SLACK_MS);
    this.#hasRequestedWake = true;
  }

  close(): void {
    this.#endRest?.();
  }

  get #steps(): Iterable<Step> {
    return this.#owner.workflow?.steps.values() ?? [];
  }

  /** Releases the slot. The worker may evict the handler if too many are in memory. */
  rest(): void {
    if (this.#endRest) return;
    this.#isEvicted = false;
    const evict = () => {
      this.#isEvicted = true;
      this.#owner.workflow?.loop.wake();
    };
    const leave = this.#deps.awake.begin({ queue: this.#run.attempt.position.queue, evict });
    this.#endRest = () => {
      leave();
      this.#endRest = undefined;
    };
    this.#run.slot?.lend();
  }
}
