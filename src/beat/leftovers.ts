/**
 * A loop of the leading Beat that cleans up after workflows which ended or started over while their
 * child tasks were still active. Each such workflow has a key under `over/`.
 *
 * The loop watches these keys and keeps a `Job` for each. It "visits" a job when it is due: it
 * reads the workflow and calls `advanceLeftover`, which does a little work, such as cancelling one
 * batch of children. That function returns when to visit again: after a pause, or once certain keys
 * have changed. When no work is left, the job is dropped.
 *
 * Jobs are visited round-robin, so a small workflow does not wait for a large one. If the process
 * dies, the next leader starts with all existing keys. Every write applies only if the workflow's
 * state, or else its key, is unchanged, so any number of these loops is harmless.
 */

import { pause } from "../base/async/loop.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { verifyOrDeleteStopKey } from "../broker/moves/stop-keys.ts";
import { readBounded } from "../store/bounded-reads.ts";
import type { Entry, Store, WatchBatch } from "../store/store.ts";
import { OVER_RANGE } from "../task/keys/step-keys.ts";
import { AwaitedKeys } from "../task/read/awaited-keys.ts";
import { mustKeepEntries } from "../task/read/task-reader.ts";
import { DeferredStarter } from "./deferred-starter.ts";
import { type ActingSink, followAndAct } from "./follow-and-act.ts";
import { type Handover, handoverOf } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";
import { advanceLeftover, type LeftoverDeps, type LeftoverState } from "./leftover-states.ts";

const POLL_MS_MIN = 20;
const POLL_MS_MAX = 1_000;
const NEVER = Number.POSITIVE_INFINITY;
/** The `dueAt` of a job during its visit, until a change of an awaited key overwrites it. */
const VISITING = NEVER;
const VISITS_AT_ONCE = 8;
/** Pause after each round of visits, so that other work gets its share of the store. */
const PAUSE_MS = 5;

/** Visits the keys until `signal` aborts; throws what the store throws. */
export async function runLeftovers(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  await using leftovers = new Leftovers(beat, await handoverOf(beat));
  await followAndAct(beat, OVER_RANGE, leftovers, signal);
}

/** The cleanup of one workflow, with its entry under `over/`. Times are on the monotonic clock. */
interface Job {
  readonly entry: Entry;
  state: LeftoverState;
  /** The time of the next visit. */
  dueAt: number;
  /** When a key that the job waits for changes, the visit is brought forward to this time. */
  earliestAt: number;
  /** The pause before the next poll. It doubles until something changes. */
  pollMs: number;
}

class Leftovers implements ActingSink, AsyncDisposable {
  readonly #deps: LeftoverDeps;
  /** The jobs by their key, with the least recently visited first. */
  readonly #jobs = new Map<string, Job>();
  readonly #wakeup = new Wakeup();
  /** Watches the keys that jobs wait for, and calls `#bringForward` with the job's key. */
  readonly #awaited: AwaitedKeys;

  constructor(beat: BeatDeps, handover: Handover) {
    const onChange = (key: string) => this.#bringForward(key);
    this.#awaited = new AwaitedKeys(beat.store, beat, onChange);
    this.#deps = { beat, handover, starter: new DeferredStarter(beat, handover, onChange) };
  }

  reset(entries: readonly Entry[]): void {
    for (const key of this.#jobs.keys()) this.#delete(key);
    for (const entry of entries) this.#add(entry);
    this.#deps.starter.discardObsolete(this.#jobs);
  }

  /** A written key gets a new job. A deleted key gets a visit, which finds what is left to do. */
  apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#add(event.entry);
      else this.#bringForward(event.key);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const { starter } = this.#deps;
    await Promise.all([starter[Symbol.asyncDispose](), this.#awaited[Symbol.asyncDispose]()]);
  }

  /** Visits the due jobs, a few at a time, and sleeps while none is due. */
  async run(signal: AbortSignal): Promise<void> {
    const { beat, starter } = this.#deps;
    while (!signal.aborted) {
      const now = beat.clock.monotonic();
      const jobs = [...this.#jobs.values()];
      const due = jobs.filter(({ dueAt }) => dueAt <= now).slice(0, VISITS_AT_ONCE);
      if (due.length > 0) {
        await readBounded(beat.store, due, (job, store) => this.#visit(job, store));
        starter.discardObsolete(this.#jobs);
        await pause(beat, PAUSE_MS, signal);
      } else {
        const nextAt = jobs.reduce((at, { dueAt }) => Math.min(at, dueAt), NEVER);
        await this.#wakeup.waitFor(nextAt - now, beat.clock, signal);
      }
    }
  }

  #add(entry: Entry): void {
    const now = this.#deps.beat.clock.monotonic();
    const timing = { dueAt: now, earliestAt: now, pollMs: POLL_MS_MIN };
    this.#jobs.set(entry.key, { entry, state: { is: "new" }, ...timing });
    this.#wakeup.wake();
  }

  #delete(key: string): void {
    this.#awaited.delete(key);
    this.#jobs.delete(key);
  }

  #bringForward(key: string): void {
    const job = this.#jobs.get(key);
    if (!job) return;
    job.pollMs = POLL_MS_MIN;
    job.dueAt = job.earliestAt;
    this.#wakeup.wake();
  }

  async #visit(job: Job, store: Store): Promise<void> {
    const { entry, state } = job;
    const { key } = entry;
    // Moves the job to the end of the map, which gives the round-robin order.
    if (this.#jobs.delete(key)) this.#jobs.set(key, job);
    job.dueAt = VISITING;
    // `undefined` if the key was obsolete. A workflow whose records are unreadable is left alone.
    const ended = await verifyOrDeleteStopKey(store, entry);
    const hasWork = ended && !mustKeepEntries(ended);
    const next = hasWork && (await advanceLeftover({ ...this.#deps, store, entry, ended }, state));
    // The task was retried meanwhile, and its new key has its own job.
    if (this.#jobs.get(key) !== job) return;
    if (!next) return this.#delete(key);

    const now = this.#deps.beat.clock.monotonic();
    const hasChangedMeanwhile = job.dueAt !== VISITING;
    const pollMs = next.mustPoll ? job.pollMs : NEVER;
    job.state = next.state;
    job.earliestAt = now + Math.min(next.pauseMs, pollMs);
    job.dueAt = job.earliestAt;
    if (!next.awaitedKeys) return;
    this.#awaited.set(key, next.awaitedKeys, ended.readRevision);
    if (hasChangedMeanwhile) return;
    // Without polling this is `NEVER`, so only a change of an awaited key makes the job due.
    job.dueAt = now + pollMs;
    job.pollMs = Math.min(2 * job.pollMs, POLL_MS_MAX);
  }
}
