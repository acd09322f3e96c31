/**
 * A handler that is waiting for steps may still have a branch doing I/O, so it releases its slot
 * but stays in memory ("rests"). After `awakeTimeoutMs` without activity, the task goes to sleep.
 * If a branch continues after that, the task is woken with a larger `awakeTimeoutMs`.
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
const READ_MS = 500;
/** With too many steps to watch, completions within this window share one read. */
const TOGETHER_MS = 20;
const TIMER_MS_MAX = 86_400_000;
/** Margin added to `awakeTimeoutMs` when a branch continues after its task went to sleep. */
const SLACK_MS = 1_000;
/** A wait is stored for clients to see after this long, unless it has as little time left. */
const SHOWN_AFTER_MS = 1_000;

/** The fields of `AttemptSteps` that its slot reads. */
interface SlotOwner {
  readonly options: StepsOptions;
  readonly journal: Journal;
  readonly workflow: Workflow | undefined;
  readonly rehearsed: { readonly call: ObservedCall } | undefined;
}

/** Frees the slot of a handler while it waits for steps, and gets one back afterwards. */
export class AttemptSlot implements HostSlot {
  readonly #deps: StepsWorker;
  readonly #run: StepsRun;
  readonly #owner: SlotOwner;
  readonly #progress: StepProgress;
  #endRest: (() => void) | undefined;
  #isEvicted = false;
  #hasRequestedWake = false;
  /** What the resting handler waits for, and when to store that; `Infinity` once it is stored. */
  #wait: { readonly wait: AwakeWait; showAt: number } | undefined;

  constructor(worker: StepsWorker, run: StepsRun, owner: SlotOwner) {
    this.#deps = worker;
    this.#run = run;
    this.#owner = owner;
    this.#progress = new StepProgress(worker, run);
  }

  restMs(idleMs: number): number {
    if (this.#isEvicted || this.#run.aborted) return 0;
    const inTest = this.#deps.rehearsal?.awakeMs(this.#owner.workflow?.steps.size ?? 0) ?? 0;
    const leftMs = Math.max(inTest, this.#owner.options.awakeTimeoutMs) - idleMs;
    return Math.max(leftMs, this.#owner.rehearsed?.call.doesIo ? 1 : 0);
  }

  async wait({ waits, ms, rests, wakeup }: Pause): Promise<boolean> {
    const { clock } = this.#deps.runtime;
    const until = clock.monotonic() + ms;
    const notifyMs = await this.#owner.journal.withRetry(() => this.#progress.awake(this.#steps));
    const showMs = this.#noteWait(rests ? waits.awake : undefined);
    const keys = [...waits.tasks.keys()].map((id) => taskKey(id, "state"));
    if (waits.needsBell) keys.push(bellKey(this.#run.attempt.id));
    const watches = waits.tasks.size <= TASKS_MAX;
    let isDirty = false;
    const timers: CancelTimer[] = [];
    const markDirty = () => {
      isDirty = true;
      wakeup.wake();
    };
    // Each read fetches all open steps, so wait briefly to collect several completions.
    const markDirtySoon = () => {
      if (!isDirty) timers.push(clock.after(TOGETHER_MS, markDirty));
      isDirty = true;
    };
    const unsubscribe = this.#deps.notifier.listen(
      keys,
      watches ? waits.seenAt : undefined,
      watches ? markDirty : markDirtySoon,
    );
    if (keys.length > 0 && !(rests && watches)) timers.push(clock.after(READ_MS, markDirty));
    if (Number.isFinite(showMs)) timers.push(clock.after(showMs, () => this.#show()));
    const leftMs = Math.min(Math.max(0, until - clock.monotonic()), notifyMs, TIMER_MS_MAX);
    await wakeup.waitFor(leftMs, clock, this.#deps.giveUp);
    for (const cancel of timers) cancel();
    unsubscribe();
    return isDirty;
  }

  /** Replaces the noted wait, and clears a stored one. Returns the delay until `#show`. */
  #noteWait(wait: AwakeWait | undefined): number {
    const { clock } = this.#deps.runtime;
    if (!isDeepStrictEqual(wait, this.#wait?.wait)) {
      if (this.#wait?.showAt === Infinity) this.#run.waits(undefined);
      const isShort = !wait || (wait.until ?? Infinity) - clock.now() <= 2 * SHOWN_AFTER_MS;
      this.#wait = isShort ? undefined : { wait, showAt: clock.monotonic() + SHOWN_AFTER_MS };
    }
    return Math.max(0, Math.ceil((this.#wait?.showAt ?? Infinity) - clock.monotonic()));
  }

  #show(): void {
    if (!this.#wait) return;
    this.#wait.showAt = Infinity;
    this.#run.waits(this.#wait.wait);
  }

  resume(): Promise<boolean> | undefined {
    this.#noteWait(undefined);
    if (!this.#endRest) return undefined;
    const regain = async () => {
      // Rule 1: pausing a queue also stops handlers that are still in memory from resuming.
      if (this.#deps.settings.of(this.#run.attempt.position.queue).record.paused) return false;
      const hasSlot = (await this.#run.slot?.regain()) ?? true;
      if (hasSlot) this.#endRest?.();
      return hasSlot;
    };
    return regain();
  }

  beforeSleep(): Promise<{ readonly share?: number }> {
    return this.#owner.journal.withRetry(() => this.#progress.asleep(this.#steps));
  }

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
