/**
 * Decides when this worker becomes eligible to take a task. Each task has a list of candidate
 * workers, and each of them gives those before it some time. README.md in this folder has the rule.
 *
 * Nothing here is needed for correctness: a wrong answer costs a lost race or a later start.
 */
import type { Runtime } from "../../../base/async/loop.ts";
import type { CancelTimer } from "../../../base/time/clock.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { Revision } from "../../../store/store.ts";
import { takesFrom } from "../../../task/keys/names.ts";
import { BusyFlags } from "./busy-flags.ts";
import { type CandidateList, Candidates, type Peer } from "./candidates.ts";
import { Sightings } from "./sightings.ts";
import { StoreTimes } from "./store-times.ts";

/** The least time that each earlier candidate with capacity gets. */
export const STAGGER_MS = 150;
/** The least time for a candidate that may not want the task, or may not see it. */
export const YIELD_MS = 25;
/** Both are at least this many times as long as a take, so a slow store causes no races. */
const TAKES_AWAITED = 5;
/** Most candidates for which a worker waits that has no free slot itself. */
const FULL_AWAITED_MAX = 10;
/** Another worker counts as still taking for this many times the duration of a take. */
const TAKES_CONTESTED = 20;
/** From this age on, a task is taken by an ineligible worker before any lower priority. */
const OVERDUE_MS = 1_500;
/** How long a worker is assumed to leave retries to others after it has announced one. */
const LEAVES_RETRIES_MS = 7_000;

/** When a worker may take one task. */
export interface Eligibility {
  /** The monotonic time from which it may take the task. */
  readonly at: number;
  /** No other worker is expected to try at the same time. */
  readonly isFirst: boolean;
}

/** The eligibility of a task's first candidate. */
export const AT_ONCE: Eligibility = { at: Number.NEGATIVE_INFINITY, isFirst: true };

/** When a task became able to start, if that was after it became ready. */
export interface StartableSince {
  readonly at: number;
  readonly revision: Revision;
}

interface ArbiterDeps {
  readonly runtime: Runtime;
  readonly worker: string;
  readonly queues: readonly string[];
  /** The live workers. Call {@link Arbiter.workersChanged} when one comes or goes. */
  readonly workers: ReadonlyMap<string, Peer>;
  hasFreeSlot(): boolean;
  /** Called when this worker may have become eligible. */
  wake(): void;
}

/** Computes the eligibility of one worker. */
export class Arbiter {
  readonly busyFlags: BusyFlags;
  readonly sightings: Sightings;
  readonly storeTimes: StoreTimes;
  candidates: Candidates;
  readonly #deps: ArbiterDeps;
  readonly #ownList: CandidateList;
  /** The workers that leave retries to others, each with the timer that ends this. */
  readonly #leavingRetries = new Map<string, CancelTimer>();
  #changes = 0;
  #alarm: { readonly at: number; readonly cancel: CancelTimer } | undefined;

  constructor(deps: ArbiterDeps) {
    this.#deps = deps;
    this.#ownList = [deps.worker];
    this.busyFlags = new BusyFlags(deps.runtime, () => this.#changed());
    this.sightings = new Sightings(deps.runtime.clock);
    this.storeTimes = new StoreTimes(deps.runtime.clock);
    this.candidates = new Candidates(deps.worker, deps.workers);
  }

  /** Changes with the workers, their busy flags and the free slots, which invalidate answers. */
  get version(): number {
    return 2 * this.#changes + Number(this.#deps.hasFreeSlot());
  }

  /** When this worker may take a task with these candidates. */
  eligibility(task: ReadyEntry, candidates: CandidateList, since?: StartableSince): Eligibility {
    const { worker: self, hasFreeSlot } = this.#deps;
    const { queue, idle = false } = task.position;
    const peers = this.candidates.peersIn(queue);
    const revision = Math.max(task.modRevision, since?.revision ?? 0);
    const hasCapacity = (worker: string) => this.#hasCapacity(worker, queue, idle);
    const hadCapacity = (worker: string) =>
      hasCapacity(worker) && this.busyFlags.of(worker).revision < revision;

    // A worker that gets capacity later does not pass those that may be taking the task already.
    const wasFull = !hadCapacity(self);
    const mayBeTaking = (worker: string) =>
      hadCapacity(worker) && this.candidates.canRun(worker, task);
    const isOfEarlierTeam = (worker: string) =>
      hadCapacity(worker) && this.candidates.isTeamBefore(worker, task);
    const yields = wasFull ? peers.all.some(mayBeTaking) : peers.ofOtherTeams.some(isOfEarlierTeam);

    // A full worker may still fill a batch, or stop an idle task. So may the full ones before it.
    const earlier = candidates.slice(0, candidates.indexOf(self));
    const before = hasFreeSlot()
      ? earlier.filter(wasFull ? hasCapacity : hadCapacity).length
      : Math.min(earlier.length, FULL_AWAITED_MAX);
    const isFirst = wasFull ? earlier.length === 0 : before === 0;
    if (isFirst && !yields) return AT_ONCE;

    // The worker on which a task has failed leaves its retry to the next one, but not for long.
    const retryMs = Math.min(this.#atLeast(YIELD_MS), STAGGER_MS);
    const eachMs = task.record.attempt ? retryMs : this.staggerMs;
    const waitMs = before * eachMs + (yields ? this.#atLeast(YIELD_MS) : 0);
    const seenAt = this.sightings.timeOf(task.modRevision);
    return { at: Math.max(seenAt, since?.at ?? seenAt) + waitMs, isFirst };
  }

  /** Whether this worker may take a task that it owns. If not, it is woken when it may. */
  isEligibleAsOwner(task: ReadyEntry): boolean {
    if (!this.busyFlags.isShared) return true;
    const eligible = this.eligibility(task, this.#ownList);
    if (eligible === AT_ONCE || eligible.at <= this.#deps.runtime.clock.monotonic()) return true;
    this.wakeAt(eligible.at);
    return false;
  }

  /** Whether this worker is the first with capacity for tasks of a shard that another one owns. */
  standsIn(queue: string, shard: number, takesIdle: boolean): boolean {
    const { worker: self } = this.#deps;
    // Others wait for a worker whose record shows headroom, until it sees an idle task.
    const seeksIdle = takesIdle || this.#hasCapacity(self, queue, true);
    return this.candidates.ofShard(queue, shard).some((list) => {
      const [owner = self] = list;
      if (owner === self) return false;
      const firstWithCapacity = (idle: boolean, except?: string) =>
        list.find(
          (peer) => peer === self || (peer !== except && this.#hasCapacity(peer, queue, idle)),
        );
      const first = firstWithCapacity(false) ?? self;
      if (first === self) return true;
      if (this.#leavingRetries.has(first) && firstWithCapacity(false, first) === self) return true;
      return seeksIdle && this.busyFlags.of(first).idle === 1 && firstWithCapacity(true) === self;
    });
  }

  /** Whether another live worker could run the task, if it had capacity. */
  hasPeerFor(task: ReadyEntry): boolean {
    const { all } = this.candidates.peersIn(task.position.queue);
    return all.some((worker) => this.candidates.canRun(worker, task));
  }

  /** Whether another live worker could run the task now. */
  hasPeerWithCapacity(task: ReadyEntry): boolean {
    const { queue, idle = false } = task.position;
    const { all } = this.candidates.peersIn(queue);
    return all.some(
      (peer) => this.#hasCapacity(peer, queue, idle) && this.candidates.canRun(peer, task),
    );
  }

  /** Whether a task may have waited too long to be passed. Before `watchedFrom`, any may have. */
  isOverdue({ modRevision }: ReadyEntry, watchedFrom: Revision): boolean {
    const waitedMs = this.#deps.runtime.clock.monotonic() - this.sightings.timeOf(modRevision);
    return modRevision <= watchedFrom || waitedMs >= OVERDUE_MS;
  }

  /** The time that an earlier candidate gets. */
  get staggerMs(): number {
    return this.#atLeast(STAGGER_MS);
  }

  /** For this long after another worker has taken a task, it may be taking the next one. */
  get contestedMs(): number {
    return TAKES_CONTESTED * this.storeTimes.takeMs;
  }

  workersChanged(): void {
    const { worker, workers, queues } = this.#deps;
    this.candidates = new Candidates(worker, workers);
    this.busyFlags.cover(this.candidates.busyFlagsRange(queues));
    this.#changed();
  }

  /** Notes that a worker has left a retry to the others, and that more may follow. */
  retryLeftBy(worker: string): void {
    const end = () => {
      this.#leavingRetries.delete(worker);
      this.#changed();
    };
    this.#leavingRetries.get(worker)?.();
    this.#leavingRetries.set(worker, this.#deps.runtime.clock.after(LEAVES_RETRIES_MS, end));
    this.#changed();
  }

  /** Wakes the worker at a monotonic time, or earlier. Ask again after each wake-up. */
  wakeAt(at: number): void {
    if (at >= (this.#alarm?.at ?? Number.POSITIVE_INFINITY)) return;
    const { clock } = this.#deps.runtime;
    this.#alarm?.cancel();
    // Timers may fire a moment early.
    const cancel = clock.after(at - clock.monotonic() + 1, () => {
      this.#alarm = undefined;
      this.#deps.wake();
    });
    this.#alarm = { at, cancel };
  }

  end(): void {
    this.#alarm?.cancel();
    for (const cancel of this.#leavingRetries.values()) cancel();
  }

  #hasCapacity(worker: string, queue: string, isIdle: boolean): boolean {
    const flag = this.busyFlags.of(worker);
    if (takesFrom(flag.queues, queue)) return false;
    return !isIdle || (!flag.idle && this.#deps.workers.get(worker)?.record.room?.idle === true);
  }

  #atLeast(ms: number): number {
    return Math.max(ms, TAKES_AWAITED * this.storeTimes.takeMs);
  }

  #changed(): void {
    this.#changes += 1;
    this.#deps.wake();
  }
}
