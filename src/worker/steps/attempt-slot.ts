/**
 * Manages a workflow's slot in its worker while the handler waits for steps.
 *
 * 1. When the handler waits for nothing but steps, the engine calls `free` to give up the slot. The
 *    handler stays in memory, because one of its branches may still be doing I/O.
 * 2. `wait` blocks until a step may have ended, and `resume` then gets a slot back.
 * 3. After `awakeTimeoutMs` without activity, `msUntilSleep` is 0, and the task goes to sleep: its
 *    attempt ends, and a later one replays the handler.
 */
import { isDeepStrictEqual } from "node:util";
import type { CancelTimer } from "../../base/time/clock.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { notificationKey } from "../../task/keys/step-keys.ts";
import type { HostSlot, SlotWait } from "./engine/host.ts";
import type { Journal } from "./engine/journal.ts";
import type { Step } from "./engine/step.ts";
import { type AwakeWait, TASKS_MAX } from "./engine/waits.ts";
import type { Workflow } from "./engine/workflow.ts";
import { StepProgress } from "./step-progress.ts";
import type { StepsOptions, StepsRun, StepsWorker } from "./steps-run.ts";
import type { ObservedCall } from "./test-hooks.ts";

/** Polling interval for open steps while the handler is active or has too many to watch. */
const POLL_MS = 500;
/** With too many steps to watch, completions within this window share one read. */
const COLLECT_MS = 20;
const TIMER_MS_MAX = 86_400_000;
/** Margin added to `awakeTimeoutMs` when a branch continues after its task went to sleep. */
const SLACK_MS = 1_000;
/** What a handler waits for is shown to users after this long, unless it is about to end. */
const SHOWN_AFTER_MS = 1_000;

/** The fields of `AttemptSteps` that its slot reads. */
interface SlotOwner {
  readonly options: StepsOptions;
  readonly journal: Journal;
  readonly workflow: Workflow | undefined;
  readonly testCall: { readonly call: ObservedCall } | undefined;
}

/** Frees the slot of a handler while it waits for steps, and gets one back afterwards. */
export class AttemptSlot implements HostSlot {
  readonly #deps: StepsWorker;
  readonly #run: StepsRun;
  readonly #owner: SlotOwner;
  readonly #progress: StepProgress;
  /** Set while the handler has no slot. Removes it from the worker's list of such handlers. */
  #endRest: (() => void) | undefined;
  /** The worker has asked the task to sleep now, because it stops or has too many in memory. */
  #mustSleep = false;
  #hasRequestedWake = false;
  /** What the handler waits for, if that is worth showing to users. */
  #display: { readonly wait: AwakeWait; readonly showAt: number; isShown: boolean } | undefined;

  constructor(worker: StepsWorker, run: StepsRun, owner: SlotOwner) {
    this.#deps = worker;
    this.#run = run;
    this.#owner = owner;
    this.#progress = new StepProgress(worker, run);
  }

  /** Frees the slot. The worker may put the task to sleep early if too many are in memory. */
  free(): void {
    if (this.#endRest) return;
    this.#mustSleep = false;
    const evict = () => {
      this.#mustSleep = true;
      this.#owner.workflow?.loop.wake();
    };
    const unlist = this.#deps.awake.begin({ queue: this.#run.attempt.position.queue, evict });
    this.#endRest = () => {
      unlist();
      this.#endRest = undefined;
    };
    this.#run.slot?.lend();
  }

  /** How much longer the handler stays in memory after `idleMs` without activity. */
  msUntilSleep(idleMs: number): number {
    if (this.#mustSleep || this.#run.aborted) return 0;
    const { workflow, options, testCall } = this.#owner;
    const testMinimumMs = this.#deps.testHooks?.awakeMs(workflow?.steps.size ?? 0) ?? 0;
    const leftMs = Math.max(testMinimumMs, options.awakeTimeoutMs) - idleMs;
    // A test sees the handler's own I/O, and puts off the sleep 1 ms at a time until that ends.
    return Math.max(leftMs, testCall?.call.doesIo ? 1 : 0);
  }

  /**
   * Waits up to `ms`, until `wakeup` fires, or until a child task or a signal may have news.
   * Returns whether the engine should read the open steps again.
   */
  async wait(pause: SlotWait): Promise<boolean> {
    const { waits, ms, freesSlot, wakeup } = pause;
    const { clock } = this.#deps.runtime;
    const until = clock.monotonic() + ms;
    const reportProgress = () => this.#progress.reportIfDue(this.#steps);
    const nextReportMs = await this.#owner.journal.withRetry(reportProgress);
    const showMs = this.#updateDisplay(freesSlot ? waits.awake : undefined);
    const stopListening = this.#listenForNews(pause);
    const cancelShow = showMs === undefined ? undefined : clock.after(showMs, () => this.#show());
    const leftMs = Math.min(Math.max(0, until - clock.monotonic()), nextReportMs, TIMER_MS_MAX);
    await wakeup.waitFor(leftMs, clock, this.#deps.giveUp);
    cancelShow?.();
    return stopListening();
  }

  resume(isByTimer: boolean): Promise<boolean> | undefined {
    this.#updateDisplay(undefined);
    return this.#endRest && this.#regainSlot(isByTimer);
  }

  beforeSleep(): Promise<{ readonly share?: number }> {
    return this.#owner.journal.withRetry(() => this.#progress.reportBeforeSleep(this.#steps));
  }

  /** A branch has continued after the task went to sleep. Wakes the task, to stay awake longer. */
  onLateActivity(idleMs: number): void {
    const { options } = this.#owner;
    if (this.#hasRequestedWake) return;
    options.wake(2 * Math.max(idleMs, options.awakeTimeoutMs) + SLACK_MS);
    this.#hasRequestedWake = true;
  }

  close(): void {
    this.#endRest?.();
  }

  async #regainSlot(isByTimer: boolean): Promise<boolean> {
    // A pause stops a handler in memory, just as it would stop its replay (engine rule 1).
    const { settings } = this.#deps;
    const { position, ready } = this.#run.attempt;
    if (settings.of(position.queue).record.paused || settings.isPaused(ready.name)) return false;
    const hasSlot = (await this.#run.slot?.regain(isByTimer)) ?? true;
    if (hasSlot) this.#endRest?.();
    return hasSlot;
  }

  /**
   * Fires `wakeup` when a child task may have ended or a signal may have come. The returned
   * function stops listening, and tells whether there may be such news.
   */
  #listenForNews({ waits, freesSlot, wakeup }: SlotWait): () => boolean {
    const { runtime, notifier } = this.#deps;
    const keys = [...waits.tasks.keys()].map((id) => taskKey(id, "state"));
    // All signals and failed children write this one key.
    if (waits.needsNotifications) keys.push(notificationKey(this.#run.attempt.id));
    let hasNews = false;
    const timers: CancelTimer[] = [];
    const wakeNow = () => {
      hasNews = true;
      wakeup.wake();
    };
    const wakeSoon = () => {
      if (!hasNews) timers.push(runtime.clock.after(COLLECT_MS, wakeNow));
      hasNews = true;
    };
    const canWatchAll = waits.tasks.size <= TASKS_MAX;
    const unsubscribe = canWatchAll
      ? notifier.listen(keys, waits.seenAt, wakeNow)
      : notifier.listen(keys, undefined, wakeSoon);
    const mustPoll = keys.length > 0 && !(freesSlot && canWatchAll);
    if (mustPoll) timers.push(runtime.clock.after(POLL_MS, wakeNow));
    return () => {
      for (const cancel of timers) cancel();
      unsubscribe();
      return hasNews;
    };
  }

  /** Stops showing an outdated wait. Returns the delay until `wait` is to be shown, if it is. */
  #updateDisplay(wait: AwakeWait | undefined): number | undefined {
    const { clock } = this.#deps.runtime;
    if (!isDeepStrictEqual(wait, this.#display?.wait)) {
      if (this.#display?.isShown) this.#run.showWait(undefined);
      const isShort = !wait || (wait.until ?? Infinity) - clock.now() <= 2 * SHOWN_AFTER_MS;
      const showAt = clock.monotonic() + SHOWN_AFTER_MS;
      this.#display = isShort ? undefined : { wait, showAt, isShown: false };
    }
    if (!this.#display || this.#display.isShown) return undefined;
    return Math.max(0, Math.ceil(this.#display.showAt - clock.monotonic()));
  }

  #show(): void {
    if (!this.#display) return;
    this.#display.isShown = true;
    this.#run.showWait(this.#display.wait);
  }

  get #steps(): Iterable<Step> {
    return this.#owner.workflow?.steps.values() ?? [];
  }
}
