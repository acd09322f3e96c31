/** Derives the events of a queue's jobs, in whichever process they run, from etask's watch. */
import { HistoryLostError, type TaskChange, type TaskState, type TaskView } from "../index.ts";
import { persist } from "./background.ts";
import { QueueDrain } from "./drained.ts";
import { optionsOfClass, QueueBase } from "./queue-base.ts";
import { logUnsupported } from "./refusals.ts";
import {
  attemptsMadeOf,
  GETS_LIMIT,
  isRemoved,
  jobInputOf,
  stateOf,
  unpack,
} from "./stored-job.ts";
import type { StoredQueue } from "./stored-queue.ts";
import type { JobProgress, QueueEventsOptions, Untyped } from "./types.ts";

/** The events of a queue. `id` is the store's revision. */
export interface QueueEventsListener<Result = Untyped> {
  active: (args: { jobId: string; prev?: string | undefined }, id: string) => void;
  added: (args: { jobId: string; name: string }, id: string) => void;
  completed: (
    args: { jobId: string; returnvalue: Result; prev?: string | undefined },
    id: string,
  ) => void;
  delayed: (args: { jobId: string; delay: number }, id: string) => void;
  drained: (id: string) => void;
  error: (error: Error) => void;
  failed: (
    args: { jobId: string; failedReason: string; prev?: string | undefined },
    id: string,
  ) => void;
  progress: (args: { jobId: string; data: JobProgress }, id: string) => void;
  removed: (args: { jobId: string; prev: string }, id: string) => void;
  "retries-exhausted": (args: { jobId: string; attemptsMade: string }, id: string) => void;
  stalled: (args: { jobId: string }, id: string) => void;
  waiting: (args: { jobId: string; prev?: string | undefined }, id: string) => void;
}

/** What was last seen of a job. */
interface Seen {
  readonly jobId: string;
  readonly state: TaskState;
  readonly shown: string;
  readonly progress: string | undefined;
  readonly dueAt: number | undefined;
  /** The number of the last attempt that has lost its Worker, or 0. */
  readonly lostAttempt: number;
  /** Its removal has no event, or it only runs to get its limit; see `limiter.ts`. */
  readonly isSilent: boolean;
}

const OPTIONS = optionsOfClass("QueueEvents", "autorun blockingTimeout", "lastEventId");
const NEVER_EMITTED = ["cleaned", "debounced", "deduplicated", "duplicated", "paused", "resumed"];
const SEEN_MAX = 10_000;

/** Emits the events of all jobs of a queue, from the moment at which it is ready. */
export class QueueEvents<Result = Untyped> extends QueueBase<
  QueueEventsOptions,
  QueueEventsListener<Result>
> {
  readonly #closed = new AbortController();
  readonly #seen = new Map<string, Seen>();
  readonly #drain = new QueueDrain(this, this.report);
  #ready: Promise<void> | undefined;
  #after = 0;

  constructor(name: string, opts: QueueEventsOptions = {}, backendFactory?: undefined) {
    // `$` is BullMQ's default: the events from now on.
    const given = Object(opts).lastEventId === "$" ? { ...opts, lastEventId: undefined } : opts;
    super(name, given, OPTIONS, backendFactory);
    this.on("newListener", (event) => {
      if (!NEVER_EMITTED.includes(event)) return;
      logUnsupported(`the event ${event} of QueueEvents`, "Remove its listener.");
    });
    if (opts.autorun === false) return;
    this.acquire();
    this.run().catch(this.report);
  }

  /** Starts QueueEvents that have `autorun: false`. Resolves when they are closed. */
  async run(): Promise<void> {
    if (this.#ready) throw new Error("QueueEvents is already running.");
    const { signal } = this.#closed;
    this.#ready = persist(() => this.use((queue) => this.#skipToNow(queue)), signal, this.report);
    await this.#ready;
    await persist(() => this.use((queue) => this.#follow(queue)), signal, this.report);
  }

  override async waitUntilReady(): Promise<void> {
    await (this.#ready ?? super.waitUntilReady());
  }

  override close(): Promise<void> {
    this.#closed.abort();
    return super.close();
  }

  async #skipToNow({ app, prefix }: StoredQueue): Promise<void> {
    this.#after = (await app.tasks.list({ prefix, limit: 1 })).revision;
  }

  async #follow(queue: StoredQueue): Promise<void> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      try {
        const options = { prefix: queue.prefix, roots: true, after: this.#after, signal };
        for await (const change of queue.app.tasks.watch(options)) {
          await this.#handle(queue, change);
          this.#after = change.resumeAfter;
          this.#drain.note(change);
        }
        return;
      } catch (error) {
        if (!(error instanceof HistoryLostError)) throw error;
        this.report(error);
        this.#drain.reset();
        await this.#skipToNow(queue);
      }
    }
  }

  async #handle(queue: StoredQueue, { id, kind, task, revision }: TaskChange): Promise<void> {
    const before = this.#seen.get(id);
    const jobId = task
      ? queue.jobId(id, jobInputOf(task.input))
      : (before?.jobId ?? queue.jobId(id));
    const emit = (event: string, args?: object) => {
      this.emit(event, { jobId, ...args }, String(revision));
      this.emit(`${event}:${jobId}`, { jobId, ...args }, String(revision));
    };
    if (!task) {
      this.#seen.delete(id);
      if (kind === "removed" && !before?.isSilent) emit("removed", { prev: before?.shown });
      return;
    }
    const { state, progress, dueAt } = task;
    const isSilent = isRemoved(task) || (await this.#getsLimit(queue, task));
    const shown = stateOf(task) === "waiting" ? "wait" : stateOf(task);
    const now = {
      jobId,
      state,
      shown,
      isSilent,
      dueAt: dueAt?.getTime(),
      lostAttempt: lastLost(task),
    };
    const detail = JSON.stringify(progress?.detail);
    this.#seen.delete(id);
    this.#seen.set(id, { ...now, progress: detail });
    if (this.#seen.size > SEEN_MAX) this.#seen.delete(this.#seen.keys().next().value as string);
    const isNew = kind === "enqueued" && before?.state !== "running";
    if (isNew) emit("added", { name: jobInputOf(task.input).name });
    if (detail !== undefined && detail !== before?.progress && (before || kind === "progress")) {
      emit("progress", { data: unpack(progress?.detail) });
    }
    const hasMoved = before
      ? state !== before.state || now.dueAt !== before.dueAt
      : kind !== "progress";
    // A worker in the producer's process may take a task in the commit that creates it.
    if (isNew && state === "running") emit("waiting");
    const isLimiterRound = state === "pending" ? before?.isSilent : isSilent && !task.finishedAt;
    if (isNew && state !== "running") emitState(task, undefined, emit);
    else if ((hasMoved || isNew) && !isLimiterRound) emitState(task, before, emit);
  }

  async #getsLimit({ limiter }: StoredQueue, task: TaskView): Promise<boolean> {
    if (task.state === "scheduled") return task.waitsFor === GETS_LIMIT;
    // After an earlier attempt, the job may have steps, and then it runs without the limit.
    const isFirstStart = task.state === "running" && task.attempt === 1;
    return isFirstStart && !jobInputOf(task.input).limited && limiter.isSet();
  }
}

function lastLost({ attempts }: TaskView): number {
  return attempts.findLast(({ outcome }) => outcome === "worker-lost")?.attempt ?? 0;
}

/** Emits the events of a job that has entered a state. */
function emitState(
  task: TaskView,
  before: Seen | undefined,
  emit: (event: string, args?: object) => void,
): void {
  const { state, error } = task;
  const prev = before && { prev: before.shown };
  if (before?.state === "running" && lastLost(task) > before.lostAttempt) emit("stalled");
  if (state === "pending") emit("waiting", prev);
  else if (state === "scheduled") emit("delayed", { delay: task.dueAt?.getTime() });
  else if (state === "running") emit("active", { prev: "waiting" });
  else if (state === "succeeded") {
    emit("completed", { returnvalue: unpack(task.result), prev: "active" });
  } else {
    emit("failed", { failedReason: error?.message ?? state, prev: "active" });
    const made = attemptsMadeOf(task);
    const isExhausted = made >= (jobInputOf(task.input).opts.attempts ?? 0);
    if (isExhausted) emit("retries-exhausted", { attemptsMade: String(made) });
  }
}
