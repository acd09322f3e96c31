/**
 * The steps of one attempt in a worker: connects the engine to the worker's slots, limits and news.
 *
 * A handler that waits for nothing but steps may still have a branch that does I/O. So it stays in
 * memory for a while, without its slot: it rests. When nothing has changed for its patience, its
 * task goes to sleep. If a branch moves after that, the task is woken and given more patience.
 */
import { onAbort } from "../../base/aborted.ts";
import type { CancelTimer } from "../../base/clock.ts";
import type { Outcome } from "../../broker/moves/finish.ts";
import type { Part, Write } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { bellKey } from "../../task/keys/step-keys.ts";
import type { RetryRecord, SpecRecord } from "../../task/records/records.ts";
import { pauseLimit } from "../take/limits/pause-limit.ts";
import type { NewTask, Pause, Started, StepsHost } from "./engine/host.ts";
import { Journal } from "./engine/journal.ts";
import type { Step } from "./engine/step.ts";
import { TASKS_MAX } from "./engine/waits.ts";
import { Workflow } from "./engine/workflow.ts";
import type { ObservedCall } from "./rehearsal.ts";
import { StepCommits } from "./step-commits.ts";
import { StepProgress } from "./step-progress.ts";
import type { StepsPolicy, StepsRun, StepsWorker } from "./steps-run.ts";

/** Pause between two reads of the open steps, if there are too many to watch or something runs. */
const READ_MS = 500;
/** The same for a handler that rests: a watch may have died unnoticed. */
const READ_RESTING_MS = 5_000;
/** With too many steps to watch, the ends of this many milliseconds are read together. */
const TOGETHER_MS = 20;
const TIMER_MS_MAX = 86_400_000;
/** Extra patience for a branch that was left behind, besides twice the time that it took. */
const SLACK_MS = 1_000;

/** Hosts the calls of a handler in one attempt. */
export class AttemptSteps implements StepsHost {
  readonly store: StepsHost["store"];
  readonly world: StepsHost["world"];
  readonly giveUp: AbortSignal;
  readonly middleware: StepsHost["middleware"];
  readonly resultBytesMax: number;
  readonly guardsMax: number;
  readonly nextSequence: StepsHost["nextSequence"];
  readonly run: StepsRun;
  readonly policy: StepsPolicy;
  readonly journal: Journal;
  /** The current call of the handler, once it has used a step. */
  workflow: Workflow | undefined;
  /** A chunk's further writes at the end of the attempt, and its outcome if that is cut short. */
  chunk: { writes(): readonly Write[]; cut(outcome: Outcome): Outcome } | undefined;
  /** The attempt is over. */
  isClosed = false;
  /** In tests: the current call of the handler, and how to call it again. */
  rehearsed: { readonly call: ObservedCall; again(): void } | undefined;
  readonly #with: StepsWorker;
  readonly #commits: StepCommits;
  readonly #progress: StepProgress;
  #endRest: (() => void) | undefined;
  #isEvicted = false;
  #isLeftBehind = false;
  #hasClaimedTry = false;
  #replayed: { readonly revision: Revision; readonly steps: number };

  constructor(worker: StepsWorker, run: StepsRun, policy: StepsPolicy) {
    this.store = worker.store;
    this.world = worker.world;
    this.giveUp = worker.giveUp;
    this.middleware = worker.middleware;
    this.resultBytesMax = worker.resultBytesMax;
    this.nextSequence = policy.nextSequence;
    this.run = run;
    this.policy = policy;
    this.#with = worker;
    this.#commits = new StepCommits(worker, run);
    this.guardsMax = this.#commits.guardsMax;
    this.journal = new Journal(this);
    this.#progress = new StepProgress(worker, run);
    this.#replayed = { revision: run.attempt.fence, steps: 0 };
    onAbort(run.signal, () => {
      // A function has a time limit of its own.
      if (run.aborted !== "timeout") this.workflow?.abort(run.aborted ?? "cancelled");
      this.workflow?.loop.ring();
    });
  }

  get attempt(): StepsHost["attempt"] {
    return this.run.attempt;
  }

  get spec(): SpecRecord {
    return this.run.spec as SpecRecord;
  }

  get timeout(): StepsHost["timeout"] {
    return this.run.timeout;
  }

  get aborted(): StepsHost["aborted"] {
    return this.run.aborted;
  }

  get calledAt(): number {
    return this.run.handlerCalledAt;
  }

  get isCalling(): boolean {
    return this.run.isCalling;
  }

  get cancel(): StepsHost["cancel"] {
    if (this.run.wish) return "own";
    return this.#commits.foundCancel ? "found" : undefined;
  }

  get isStopping(): boolean {
    return this.#with.awake.isEnding || (this.aborted !== undefined && this.aborted !== "timeout");
  }

  get besideOlder(): boolean {
    return this.#with.hasOlderPeer(this.attempt.position.queue);
  }

  /** Begins the steps of one call of the handler; `isOver`: that call has ended already. */
  begin(prefix: string, isOver: boolean): Workflow {
    const workflow = new Workflow(this, this.journal, prefix);
    if (!isOver) this.workflow = workflow;
    if (isOver || this.isClosed) workflow.close(false);
    return workflow;
  }

  /** Ends the current call of the handler. Returns its steps, if it had any. */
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
    this.workflow?.close(false);
    this.#endRest?.();
    this.rehearsed?.call.end();
    const { journal } = this;
    // Rule 2: the deadlines hold for the next attempt, too.
    if (kind === "succeeded" || kind === "cancelled" || this.aborted === "lease-lost") {
      journal.takeNotes();
    }
    await journal.flush().catch(() => {});
    return [...(this.chunk?.writes() ?? []), ...journal.lastWrites];
  }

  commit(part: Part): Promise<Revision> {
    return this.#commits.commit(part);
  }

  declaresUndo(): void {
    this.#commits.hasUndo = true;
  }

  lostBy(attempt: StepsHost["attempt"]): Promise<boolean> {
    return this.run.lostBy(attempt);
  }

  start(tasks: readonly NewTask[]): Promise<readonly Started[]> {
    return this.#commits.start(tasks);
  }

  async judge(end: unknown, tries: number, retry: RetryRecord | undefined): Promise<Outcome> {
    await this.pausesLimit(end);
    return this.policy.verdict(end, tries, retry);
  }

  /** Pauses the limit of the task if an error asks for it, and says whether. */
  async pausesLimit(end: unknown): Promise<boolean> {
    return this.spec.limits ? pauseLimit(this.store, this.world, this.spec, end) : false;
  }

  /** Taking a task checks its limits, so under a limit each further try needs a take of its own. */
  claimTry(isSameAttempt: boolean): boolean {
    const { limits = [] } = this.spec;
    if (isSameAttempt) return limits.length === 0 && this.aborted === undefined;
    const mayTry = !this.#hasClaimedTry || !limits.some(({ kind }) => kind === "starts");
    this.#hasClaimedTry = true;
    return mayTry;
  }

  timedOut(): void {
    this.run.timedOut();
  }

  runs(ownCode: boolean): void {
    this.run.runs(ownCode);
  }

  delivers(): void {
    this.run.delivers();
  }

  restMs(idleMs: number): number {
    if (this.#isEvicted || this.aborted) return 0;
    const inTest = this.#with.rehearsal?.awakeMs(this.workflow?.steps.size ?? 0) ?? 0;
    const leftMs = Math.max(inTest, this.policy.patienceMs) - idleMs;
    return Math.max(leftMs, this.rehearsed?.call.doesIo ? 1 : 0);
  }

  async wait({ waits, ms, rests, wakeup }: Pause): Promise<boolean> {
    const { clock } = this.world;
    const until = clock.monotonic() + ms;
    const tellMs = await this.journal.patiently(() => this.#progress.awake(this.#steps));
    const keys = [...waits.tasks.keys()].map((id) => taskKey(id, "state"));
    if (waits.needsBell) keys.push(bellKey(this.attempt.id));
    const watches = waits.tasks.size <= TASKS_MAX;
    let hasNews = false;
    const timers: CancelTimer[] = [];
    const hear = () => {
      hasNews = true;
      wakeup.ring();
    };
    // Each read is of all open steps, so with many of them it should find several ends.
    const hearSoon = () => {
      if (!hasNews) timers.push(clock.after(TOGETHER_MS, hear));
      hasNews = true;
    };
    const deaf = this.#with.news.listen(
      keys,
      watches ? waits.seenAt : undefined,
      watches ? hear : hearSoon,
    );
    if (keys.length > 0)
      timers.push(clock.after(rests && watches ? READ_RESTING_MS : READ_MS, hear));
    const leftMs = Math.min(Math.max(0, until - clock.monotonic()), tellMs, TIMER_MS_MAX);
    await wakeup.waitFor(leftMs, clock, this.giveUp);
    for (const cancel of timers) cancel();
    deaf();
    return hasNews;
  }

  resume(): Promise<boolean> | undefined {
    if (!this.#endRest) return undefined;
    const regain = async () => {
      // Rule 1: a task that slept would not be taken either.
      if (this.#with.settings.of(this.attempt.position.queue).record.paused) return false;
      const hasSlot = (await this.run.seat?.regain()) ?? true;
      if (hasSlot) this.#endRest?.();
      return hasSlot;
    };
    return regain();
  }

  replays(revision: Revision, isSafe: () => boolean): boolean {
    const { rehearsed, workflow } = this;
    if (!rehearsed || !workflow || revision <= this.#replayed.revision) return false;
    if (rehearsed.call.doesIo || !isSafe()) return false;
    const steps = workflow.steps.size;
    if (!this.#with.rehearsal?.replays(steps, this.#replayed.steps)) return false;
    this.#replayed = { revision, steps };
    rehearsed.again();
    return true;
  }

  beforeSleep(): Promise<{ readonly share?: number }> {
    return this.journal.patiently(() => this.#progress.asleep(this.#steps));
  }

  leave(outcome: Outcome): void {
    this.run.leave(outcome);
  }

  fail(error: unknown): void {
    this.run.leave(this.policy.verdict(error, 1, undefined));
  }

  leftBehind(idleMs: number): void {
    if (!this.#isLeftBehind)
      this.policy.wake(2 * Math.max(idleMs, this.policy.patienceMs) + SLACK_MS);
    this.#isLeftBehind = true;
  }

  get #steps(): Iterable<Step> {
    return this.workflow?.steps.values() ?? [];
  }

  /** The worker may end the rest early, if too many handlers are in memory. */
  rest(): void {
    if (this.#endRest) return;
    this.#isEvicted = false;
    const evict = () => {
      this.#isEvicted = true;
      this.workflow?.loop.ring();
    };
    const leave = this.#with.awake.begin({ queue: this.attempt.position.queue, evict });
    this.#endRest = () => {
      leave();
      this.#endRest = undefined;
    };
    this.run.seat?.lend();
  }
}
