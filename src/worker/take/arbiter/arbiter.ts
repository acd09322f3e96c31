/**
 * Decides when this worker may try to take a task, so that the workers of a queue rarely race for
 * the same one. A wrong answer costs a lost race or a later start, and never runs a task twice.
 *
 * Each queue is split into shards, and the workers divide these among them as their owners. Each
 * task has a list of candidate workers, its owner first (`candidates.ts`). With the list A, B, C:
 *
 * - If A has a free slot, it takes the task at once.
 * - If A's busy flag says that it is full (`busy-flags.ts`), B takes the task at once.
 * - If A is frozen, B becomes eligible after 150 ms, and C after 300 ms.
 *
 * README.md in this folder has the details.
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

/** The shortest wait for each earlier candidate that has capacity. */
export const STAGGER_MS = 150;
/** A shorter wait, for a worker that may not want the task or may not see it. */
export const YIELD_MS = 25;
/** Both waits last at least as long as this many takes, so that a slow store causes no races. */
const TAKES_AWAITED = 5;
/** A worker that has no free slot itself waits for at most this many earlier candidates. */
const FULL_AWAITED_MAX = 10;
/** Another worker counts as still taking for this many times the duration of a take. */
const TAKES_CONTESTED = 20;
/**
 * A task that has waited this long is taken before any task of lower priority, even by a worker
 * that is not eligible yet.
 */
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

/** When a task became able to start, if that was after it was queued, as when a limit let it. */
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
  /** The candidate list for tasks that this worker owns. Later candidates do not matter to it. */
  readonly #ownList: CandidateList;
  /** The workers that leave retries to others, each with the timer that ends this. */
  readonly #leavingRetries = new Map<string, CancelTimer>();
  #changes = 0;
  /** The one timer of {@link wakeAt}. */
  #alarm: { readonly at: number; readonly cancel: CancelTimer } | undefined;

  constructor(deps: ArbiterDeps) {
    this.#deps = deps;
    this.#ownList = [deps.worker];
    this.busyFlags = new BusyFlags(deps.runtime, () => this.#noteChange());
    this.sightings = new Sightings(deps.runtime.clock);
    this.storeTimes = new StoreTimes(deps.runtime.clock);
    this.candidates = new Candidates(deps.worker, deps.workers);
  }

  /**
   * A number that changes with the live workers, their busy flags, and whether this worker has a
   * free slot. Callers cache answers for as long as it stays the same.
   */
  get version(): number {
    return 2 * this.#changes + Number(this.#deps.hasFreeSlot());
  }

  /** When this worker may take a task with these candidates. */
  eligibility(task: ReadyEntry, candidates: CandidateList, since?: StartableSince): Eligibility {
    const { worker: self, hasFreeSlot } = this.#deps;
    const { queue, idle = false } = task.position;
    const peers = this.candidates.peersIn(queue);
    const startableRevision = Math.max(task.modRevision, since?.revision ?? 0);
    const isFreeNow = (worker: string) => this.#hasCapacity(worker, queue, idle);
    // Free now, and its busy flag has not changed since the task could start.
    const wasFreeAllAlong = (worker: string) =>
      isFreeNow(worker) && this.busyFlags.of(worker).revision < startableRevision;
    const mayBeTaking = (worker: string) =>
      wasFreeAllAlong(worker) && this.candidates.canRun(worker, task);
    const isOfEarlierTeam = (worker: string) =>
      wasFreeAllAlong(worker) && this.candidates.isTeamBefore(worker, task);

    // this worker        | waits in full for earlier candidates | and briefly for
    // was free all along | that were free all along             | an earlier team
    // was full           | that are free now                    | any peer that may be taking
    const wasFull = !wasFreeAllAlong(self);
    const yields = wasFull ? peers.all.some(mayBeTaking) : peers.ofOtherTeams.some(isOfEarlierTeam);
    const earlierCandidates = candidates.slice(0, candidates.indexOf(self));
    // A worker without a free slot gets here to fill a batch or to stop an idle task. Full workers
    // before it may do the same, so it waits for them too.
    const candidatesToAwait = hasFreeSlot()
      ? earlierCandidates.filter(wasFull ? isFreeNow : wasFreeAllAlong).length
      : Math.min(earlierCandidates.length, FULL_AWAITED_MAX);
    const isFirst = wasFull ? earlierCandidates.length === 0 : candidatesToAwait === 0;
    if (isFirst && !yields) return AT_ONCE;

    // For a retry, the wait is short: an earlier candidate may be the worker on which the task has
    // failed, and that one leaves the retry to the others.
    const retryMs = Math.min(this.#scaledToStore(YIELD_MS), STAGGER_MS);
    const eachMs = task.record.attempt ? retryMs : this.staggerMs;
    const waitMs = candidatesToAwait * eachMs + (yields ? this.#scaledToStore(YIELD_MS) : 0);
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

  /**
   * Whether this worker should watch a shard in place of one of its owners. It should if all
   * candidates before it are full, or if it is next after a worker that leaves retries or idle
   * tasks to others. `takesIdle`: its host has spare capacity for idle tasks now.
   */
  isStandInFor(queue: string, shard: number, takesIdle: boolean): boolean {
    const { worker: self } = this.#deps;
    // While this worker's stored record shows headroom, the others leave idle tasks to it. So it
    // must look for them even if it has no headroom now.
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
      const declinesIdle = this.busyFlags.of(first).idle === 1;
      return seeksIdle && declinesIdle && firstWithCapacity(true) === self;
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

  /**
   * Whether a task has waited too long to be passed by one of lower priority. A task that was
   * queued before the worker began to watch (`watchedFrom`) has an unknown age, and counts too.
   */
  isOverdue({ modRevision }: ReadyEntry, watchedFrom: Revision): boolean {
    const waitedMs = this.#deps.runtime.clock.monotonic() - this.sightings.timeOf(modRevision);
    return modRevision <= watchedFrom || waitedMs >= OVERDUE_MS;
  }

  /** The wait for each earlier candidate: {@link STAGGER_MS}, or more on a slow store. */
  get staggerMs(): number {
    return this.#scaledToStore(STAGGER_MS);
  }

  /** For this long after another worker has taken a task, it may be taking the next one. */
  get contestedMs(): number {
    return TAKES_CONTESTED * this.storeTimes.takeMs;
  }

  /** Recomputes the candidate lists after a worker has come or gone. */
  workersChanged(): void {
    const { worker, workers, queues } = this.#deps;
    this.candidates = new Candidates(worker, workers);
    this.busyFlags.watchRange(this.candidates.busyFlagsRange(queues));
    this.#noteChange();
  }

  /** Notes that a worker has left a retry to the others, and that more may follow. */
  noteHandoff(worker: string): void {
    const end = () => {
      this.#leavingRetries.delete(worker);
      this.#noteChange();
    };
    this.#leavingRetries.get(worker)?.();
    this.#leavingRetries.set(worker, this.#deps.runtime.clock.after(LEAVES_RETRIES_MS, end));
    this.#noteChange();
  }

  /**
   * Wakes the worker at a monotonic time, or earlier. Only the earliest requested time is kept, so
   * callers must ask again after each wake-up.
   */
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

  /** Whether a worker has a free slot for a task, as far as its stored flag and record show. */
  #hasCapacity(worker: string, queue: string, isIdle: boolean): boolean {
    const { queues: fullQueues, idle: declinesIdle } = this.busyFlags.of(worker);
    if (takesFrom(fullQueues, queue)) return false;
    if (!isIdle) return true;
    // `room.idle` says that the worker's host has spare capacity.
    return !declinesIdle && this.#deps.workers.get(worker)?.record.room?.idle === true;
  }

  #scaledToStore(ms: number): number {
    return Math.max(ms, TAKES_AWAITED * this.storeTimes.takeMs);
  }

  #noteChange(): void {
    this.#changes += 1;
    this.#deps.wake();
  }
}
