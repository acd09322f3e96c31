/**
 * Decides whether a task's limits let it start, and which permits it gets. It works on a local,
 * possibly stale copy of the limits' settings and permits, and does no I/O.
 *
 * A limit of three has the permits 0, 1 and 2 for each of its keys, such as each customer. The
 * permits of one limit and key are a "semaphore", named `{limit}/{key}`. A task's take writes its
 * permit to the store, with a guard that the permit is free. So there is never a fourth: if this
 * cache is out of date, the take is refused. How long a permit counts depends on the limit's kind:
 *
 * - `running` and `unfinished`: until the commit by which its task stops running, or ends.
 * - `starts`, a rate limit: for one period from the start time stored in it. Then it is reused.
 * - `ready` needs no permit. Nor does a budget, a rate limit with costs: its costs are reserved
 *   here, and charged before the take (`budget.ts`).
 *
 * The owner feeds the cache with what it reads and watches. For each take it calls `reserve`,
 * commits, and calls `endReservation`. `PermitStatus` describes what happens to a permit meanwhile.
 *
 * There are four special cases:
 *
 * - After a limit was lowered, permits above its new number may still be held. Each of them blocks
 *   one permit below the number, which must be free and is not issued meanwhile.
 * - A limit's kind may change. Waiting tasks follow the new kind as far as possible (`inForce`), so
 *   that no task waits behind them for an old rate. Past starts then no longer count, and their
 *   permits are taken over. Permits of running tasks count for every kind.
 * - To save writes, a worker may hold "spare" permits itself, and lend them to successive tasks.
 * - An "idle" task ranks below all regular ones. If it is preemptible, it gives its permit back
 *   when a regular task waits for it.
 */
import { type Guard, keyUnchanged } from "../../store/part.ts";
import type { Entry, Revision } from "../../store/store.ts";
import type { LentPermit } from "../../task/attempts/attempt.ts";
import {
  budgetSemaphore,
  parsePermitKey,
  permitKey,
  semaphoreOf,
} from "../../task/keys/limit-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import {
  decodePermit,
  isForStart,
  isGivenBack,
  type LimitNumber,
  type LimitRecord,
  numberFor,
} from "../../task/records/limit-record.ts";
import { BudgetCache, type BudgetLimit, isBudget } from "./budget-cache.ts";
import { KnownSettings } from "./known-settings.ts";
import { endOfPause, pauseOf } from "./pauses.ts";
import { type HeldPermit, Semaphore } from "./semaphore.ts";
import type { StartCosts } from "./start-costs.ts";

/** No permit is issued while more than this many are held above a lowered limit. */
const ABOVE_LIMIT_MAX = 8;
/** Below this limit, workers keep no spare permits, so users can see which task holds each. */
const LENT_COUNT_MIN = 16;
/** Workers take spare permits below `QUIET_SHARE` usage, and keep none above `CROWDED_SHARE`. */
const QUIET_SHARE = 0.5;
const CROWDED_SHARE = 0.75;

/** The permits with which a task is taken. */
export interface Permits {
  /** The take's guards that the limits are unchanged, and that blocked permits are still free. */
  readonly guards: readonly Guard[];
  /** The permits that the take must write. */
  readonly wanted: readonly PermitWanted[];
  /** Permits that the worker has already, and lends to the task. */
  readonly lent: readonly LentPermit[];
  /** The task must start by this time, or its permit would expire too early. */
  readonly startBy?: number;
  /** Present if the task has budgets. */
  readonly costs?: StartCosts;
}

/** A permit to take. */
export interface PermitWanted {
  readonly key: string;
  /** Revision that last wrote it; 0 if it is absent. */
  readonly revision: Revision;
  readonly semaphore: string;
  readonly number: number;
  readonly kind: LimitRecord["kind"];
  /** Set if the permit goes to the worker, which lends it to tasks with this limit. */
  readonly lentFor: LimitRecord | undefined;
  /** For a rate limit: the start time and period to store in the permit. */
  readonly startRecord: { readonly at: number; readonly perMs: number } | undefined;
}

/** The spare permits of a worker; see `worker/take/limits/lent-permits.ts`. */
export interface Lender {
  /** Whether there is a spare permit of a semaphore with a number below `end`. */
  has(semaphore: string, end: number): boolean;
  /** Takes such a permit out. */
  take(semaphore: string, end: number): LentPermit | undefined;
}

/** A permit that an idle task gives back, as written at `revision`. */
export interface PreemptiblePermit {
  readonly key: string;
  readonly revision: Revision;
}

/** How many tasks a limit would admit now, and which permits could be preempted. */
export interface Supply {
  /** Number of tasks that may start; below 0 after the limit was lowered, or while it is paused. */
  readonly free: number;
  /** Permits that idle tasks would give back, newest first: those tasks lose the least work. */
  readonly preemptible: readonly PreemptiblePermit[];
}

/** The semaphore that blocks a task, and until when (`Infinity` if no end is known). */
export interface PermitShortage {
  readonly semaphore: string;
  readonly until: number;
  /** Set if it is a budget without capacity. */
  readonly budget?: BudgetLimit;
}

/** How a task gets past one of its limits. */
interface Choice {
  readonly limit: LimitRecord;
  /** The permit to take, or `"spare"` for one that the worker lends. Absent if none is needed. */
  readonly number?: number | "spare";
  readonly perMs?: number | undefined;
  /** After a limit was lowered: guards that the blocked permits are still free. */
  readonly blockedGuards?: readonly Guard[];
}

const NO_GUARDS: Guard[] = [];

/** Records which permits are held, and reserves free ones for takes. */
export class PermitCache {
  readonly budgets: BudgetCache = new BudgetCache((limit) => this.numberOf(limit));
  readonly #settings = new KnownSettings();
  readonly #semaphores = new Map<string, Semaphore>();
  /** The names of the semaphores in which a preemptible task holds a permit. */
  readonly #preemptible = new Set<string>();
  /** Offset of the search for a free permit. Workers use different ones to avoid collisions. */
  readonly #searchOffset: number;
  /** The cache has all permits up to this revision. */
  #permitsKnownAt: Revision = 0;
  /** Shared by every semaphore without held permits. */
  readonly #emptySemaphore: Semaphore;

  constructor(searchOffset = 0) {
    this.#searchOffset = searchOffset;
    this.#emptySemaphore = new Semaphore(searchOffset);
  }

  /** Records the settings of a limit as changed at `revision`; `undefined` if they were removed. */
  noteSettings(
    name: string,
    entry: Entry | undefined,
    revision: Revision = entry?.modRevision ?? 0,
  ): void {
    this.#settings.set(name, entry, revision);
  }

  /**
   * Records that a read at `readAt` or later found no settings. It does not tell when they were
   * removed, so if the cache had some, it issues no permit until `noteSettings` or `resetLimits`
   * tells that.
   */
  noteNoSettings(name: string, readAt: Revision): void {
    this.#settings.noteAbsent(name, readAt);
  }

  /**
   * Records that the cache has all permits up to `revision`. Returns whether a change of settings
   * was waiting for the permits to catch up. A change may lower a limit, so none of its permits is
   * issued until those above its new number are known.
   */
  advanceTo(revision: Revision): boolean {
    const before = this.#permitsKnownAt;
    this.#permitsKnownAt = Math.max(before, revision);
    return this.#settings.newest > before;
  }

  /**
   * Records an entry under `permit/` that was read or watched. For a permit, returns its semaphore.
   * The entry may also be the record of a budget.
   */
  noteEntry({ key, value, modRevision }: Entry): string | undefined {
    const budget = budgetSemaphore(key);
    if (budget !== undefined) this.budgets.note(budget, { key, value }, modRevision);
    const { semaphore, number = 0 } = parsePermitKey(key) ?? {};
    if (semaphore === undefined) return undefined;
    const before = this.#permitsOf(semaphore).held.get(number);
    const isPreemptible = isGivenBack(value);
    const isKnown = before && before.status !== "reserved" && before.revision >= modRevision;
    // After its own take, a worker may know the permit's revision, but not yet this flag.
    const addsFlag = before?.revision === modRevision && isPreemptible && !before.isPreemptible;
    if (isKnown && !addsFlag) return semaphore;
    // Only the permit of a rate limit has a start time. Any other counts until it is deleted.
    const at = isForStart(value) ? readOr({ key, value }, decodePermit)?.at : undefined;
    const status = !before || before.status === "issued" ? "issued" : "contested";
    this.#setPermit(semaphore, number, { status, revision: modRevision, at, isPreemptible });
    return semaphore;
  }

  /** Semaphores with permits that idle tasks will give back. */
  get preemptible(): ReadonlySet<string> {
    return this.#preemptible;
  }

  /** A task's limit, adapted to the stored kind if that has changed since the task was enqueued. */
  inForce(limit: LimitRecord): LimitRecord {
    const { record } = this.#settings.of(limit.name);
    const areRates = record?.kind === "starts" && limit.kind === "starts";
    // A plain rate limit has become a budget, in which the task costs 1, or the other way round.
    if (areRates && Boolean(record.budget) !== isBudget(limit)) {
      const { cost: _uncounted, ...plain } = limit;
      return record.budget ? { ...plain, cost: 1 } : plain;
    }
    // A task that was not enqueued with a rate limit keeps its own kind if the limit becomes one.
    if (!record || record.kind === limit.kind || record.kind === "starts") return limit;
    if (record.kind === "ready") return { ...limit, kind: "ready" };
    // The stored kind is `running` or `unfinished`, and the task has another.
    const { perMs: _period, ...rest } = limit;
    const { count } = numberFor(record, limit.key);
    return { ...rest, kind: limit.kind === "unfinished" ? "unfinished" : "running", count };
  }

  /** What a limit has available for regular tasks, which may also preempt idle ones. */
  supply(ofTask: LimitRecord, now: number): Supply {
    const limit = this.inForce(ofTask);
    const { record, revision } = this.#settings.of(limit.name);
    const isClosed = pauseOf(record, limit.key, now) || revision > this.#permitsKnownAt;
    if (isClosed) return { free: Number.NEGATIVE_INFINITY, preemptible: [] };
    if (limit.kind === "ready") return { free: Number.POSITIVE_INFINITY, preemptible: [] };
    if (isBudget(limit)) return { free: this.#tasksThatFit(limit, now), preemptible: [] };
    const semaphore = semaphoreOf(limit);
    const { count, perMs } = this.numberOf(limit);
    const permits = this.#permitsOf(semaphore);
    const candidates = permits.preemptible === 0 ? [] : [...permits.held];
    const free = count - permits.count(0, perMs, now);
    // After the limit was lowered, the permits from `usable` on are blocked or above the limit.
    const usable = count - permits.count(count, perMs, now);
    const isBlocked = free > 0 && permits.holdsBlocked(count, perMs, now);
    return {
      free: isBlocked ? 0 : free,
      preemptible: candidates
        .filter(([number, { isPreemptible }]) => isPreemptible && (!isBlocked || number >= usable))
        .sort(([, a], [, b]) => b.revision - a.revision)
        .map(([number, { revision }]) => ({ key: permitKey(semaphore, number), revision })),
    };
  }

  /** Records that a permit was deleted from the store at `revision`. Returns its semaphore. */
  noteDeletion(key: string, revision: Revision): string | undefined {
    const { semaphore, number = 0 } = parsePermitKey(key) ?? {};
    if (semaphore === undefined) return undefined;
    const held = this.#permitsOf(semaphore).held.get(number);
    if (held && held.revision < revision) this.#noteAbsent(semaphore, number, held);
    return semaphore;
  }

  /** Replaces the settings of all limits. Any others count as removed at `removedBy`. */
  resetLimits(entries: readonly Entry[], removedBy: Revision): void {
    this.#settings.reset(entries, removedBy);
  }

  /** Replaces all issued permits; reservations stay. */
  resetPermits(entries: readonly Entry[]): void {
    for (const [semaphore, { held }] of [...this.#semaphores]) {
      for (const [number, permit] of [...held]) this.#noteAbsent(semaphore, number, permit);
    }
    this.budgets.clear();
    for (const entry of entries) this.noteEntry(entry);
  }

  /** The number in force for a limit: the stored one, unless that is for another kind. */
  numberOf(limit: LimitRecord): LimitNumber {
    const { record } = this.#settings.of(limit.name);
    if (record?.kind !== limit.kind) return limit;
    return numberFor(record, limit.key);
  }

  /** The budgets that a task with these limits must pay. */
  budgetsOf(limits: readonly LimitRecord[]): readonly BudgetLimit[] {
    return limits.map((limit) => this.inForce(limit)).filter(isBudget);
  }

  isPaused({ name, key }: LimitRecord, now: number): boolean {
    return pauseOf(this.#settings.of(name).record, key, now) !== undefined;
  }

  /** Whether a task costs more than the whole of this budget. */
  isOverBudget(ofTask: LimitRecord): boolean {
    const limit = this.inForce(ofTask);
    return isBudget(limit) && limit.cost > this.numberOf(limit).count;
  }

  #tasksThatFit(limit: BudgetLimit, now: number): number {
    const { rate, used } = this.budgets.expected(limit, now);
    if (used > rate.count) return 0;
    return limit.cost === 0 ? rate.count : Math.floor((rate.count - used) / limit.cost);
  }

  /** The first semaphore that keeps a task with these limits from starting, if any. */
  obstacle(
    limits: readonly LimitRecord[],
    now: number,
    lender?: Lender,
  ): PermitShortage | undefined {
    // A full budget is reported only if no other limit is full. The budget then keeps capacity for
    // the task, which is pointless if the task could not use it.
    let budget: PermitShortage | undefined;
    for (const limit of limits) {
      const found = this.#choose(limit, now, lender);
      if (!("until" in found)) continue;
      if (!found.budget) return found;
      budget ??= found;
    }
    return budget;
  }

  /** About how many more tasks with these limits could start now. */
  available(limits: readonly LimitRecord[], now: number): number {
    const counts = limits.map((ofTask) => {
      const limit = this.inForce(ofTask);
      if (limit.kind === "ready") return Number.POSITIVE_INFINITY;
      if (isBudget(limit)) return this.#tasksThatFit(limit, now);
      const { count, perMs } = this.numberOf(limit);
      return count - this.#permitsOf(semaphoreOf(limit)).count(0, perMs, now);
    });
    return Math.max(0, Math.min(...counts));
  }

  /**
   * Reserves a permit of each limit for a take; `undefined` if one limit has none. A rate limit
   * records its start time `marginMs` in the future, and the handler must begin within that time.
   */
  reserve(
    limits: readonly LimitRecord[],
    now: number,
    marginMs = 0,
    lender?: Lender,
  ): Permits | undefined {
    const choices: Choice[] = [];
    for (const limit of limits) {
      const found = this.#choose(limit, now, lender);
      if ("until" in found) return undefined;
      choices.push(found);
    }
    const guards: Guard[] = [];
    const wanted: PermitWanted[] = [];
    const lent: LentPermit[] = [];
    let startBy: number | undefined;
    for (const { limit, number, perMs, blockedGuards = NO_GUARDS } of choices) {
      guards.push(this.#settings.of(limit.name).guard, ...blockedGuards);
      const semaphore = semaphoreOf(limit);
      if (isBudget(limit)) this.budgets.reserve(semaphore, limit.cost);
      const spare = number === "spare" && lender?.take(semaphore, this.numberOf(limit).count);
      if (spare) lent.push(spare);
      if (typeof number !== "number") continue;
      if (perMs !== undefined) startBy = now + marginMs;
      const startRecord = perMs === undefined ? undefined : { at: now + marginMs, perMs };
      const key = permitKey(semaphore, number);
      const revision = this.#permitsOf(semaphore).revisionOf(number);
      const lentFor = lender && this.#shouldTakeSpares(limit) ? limit : undefined;
      wanted.push({ key, revision, semaphore, number, kind: limit.kind, lentFor, startRecord });
    }
    for (const { semaphore, number, revision, startRecord } of wanted) {
      const replacedAt = this.#permitsOf(semaphore).held.get(number)?.at;
      const at = startRecord?.at;
      this.#setPermit(semaphore, number, { status: "reserved", revision, at, replacedAt });
    }
    return startBy === undefined ? { guards, wanted, lent } : { guards, wanted, lent, startBy };
  }

  /**
   * The permits for a take that gets the only permit of a limit of one directly from the task that
   * is ending. That task has held the permit `key` since `revision`. No reservation is needed,
   * because the permit stays held. `undefined` if the permit cannot be passed on.
   */
  permitsToPassOn(
    ofTask: LimitRecord,
    key: string,
    revision: Revision,
    now: number,
  ): Permits | undefined {
    const limit = this.inForce(ofTask);
    const semaphore = semaphoreOf(limit);
    const isSingle = limit.kind === "running" && this.numberOf(limit).count === 1;
    // `free` is 0 if just this permit is held. It is negative during a pause, and while permits
    // above a lowered limit are held.
    if (!isSingle || key !== permitKey(semaphore, 0) || this.supply(limit, now).free !== 0) return;
    const permit = { key, revision, semaphore, number: 0, kind: limit.kind };
    const wanted = [{ ...permit, lentFor: undefined, startRecord: undefined }];
    return { guards: [this.#settings.of(limit.name).guard], wanted, lent: [] };
  }

  /** Whether a limit of running tasks is so full that workers must not keep spare permits. */
  isCrowded(limit: LimitRecord): boolean {
    const permits = this.#permitsOf(semaphoreOf(limit));
    return permits.running > this.numberOf(limit).count * CROWDED_SHARE;
  }

  /** True if the limit is large and mostly free, and another take is in flight. */
  #shouldTakeSpares(limit: LimitRecord): boolean {
    const { count } = this.numberOf(limit);
    if (limit.kind !== "running" || count < LENT_COUNT_MIN) return false;
    const { reserved, running } = this.#permitsOf(semaphoreOf(limit));
    return reserved > 0 && running < count * QUIET_SHARE;
  }

  /**
   * Ends the reservation of a take. Pass the take's `revision` if it was applied, and none if it
   * was refused. Returns whether that has made any permit free.
   */
  endReservation({ wanted }: Permits, revision?: Revision): boolean {
    let hasFreed = false;
    for (const { semaphore, number, startRecord } of wanted) {
      const held = this.#permitsOf(semaphore).held.get(number);
      if (held?.status === "contested") {
        this.#setPermit(semaphore, number, { ...held, status: "issued" });
      }
      if (held?.status !== "reserved") continue;
      hasFreed ||= revision === undefined;
      if (revision !== undefined) {
        this.#setPermit(semaphore, number, { status: "issued", revision, at: startRecord?.at });
      } else if (held.revision === 0) this.#drop(semaphore, number);
      else {
        // The take was to reuse an expired start, which may count again if the period has grown.
        const at = held.replacedAt ?? 0;
        this.#setPermit(semaphore, number, { status: "issued", revision: held.revision, at });
      }
    }
    return hasFreed;
  }

  /** Chooses a permit of one limit without reserving it, or says until when there is none. */
  #choose(ofTask: LimitRecord, now: number, lender?: Lender): Choice | PermitShortage {
    const limit = this.inForce(ofTask);
    const semaphore = semaphoreOf(limit);
    const { record, revision } = this.#settings.of(limit.name);
    const paused = pauseOf(record, limit.key, now);
    if (paused) return { semaphore, until: endOfPause(paused) };
    if (limit.kind === "ready") return { limit };
    if (isBudget(limit)) {
      const until = this.budgets.expected(limit, now).fitsAt(limit.cost);
      return until > now ? { semaphore, until, budget: limit } : { limit };
    }
    // The settings have changed, and the permits up to that change are not known yet.
    if (revision > this.#permitsKnownAt) return { semaphore, until: Number.POSITIVE_INFINITY };
    const { count, perMs } = this.numberOf(limit);
    const permits = this.#permitsOf(semaphore);
    // Permits are held above the limit only after it was lowered.
    const aboveLimit = permits.count(count, perMs, now);
    if (aboveLimit === 0 && limit.kind === "running" && lender?.has(semaphore, count)) {
      return { limit, number: "spare" };
    }
    const isFull =
      aboveLimit > ABOVE_LIMIT_MAX ||
      permits.count(0, perMs, now) >= count ||
      permits.holdsBlocked(count, perMs, now);
    const usable = count - aboveLimit;
    const number = isFull ? undefined : permits.choose(usable, perMs, now);
    if (number === undefined) return { semaphore, until: permits.nextExpiry(perMs) };
    const blockedGuards: Guard[] = aboveLimit === 0 ? NO_GUARDS : [];
    for (let blocked = usable; blocked < count; blocked += 1) {
      blockedGuards.push(keyUnchanged(permitKey(semaphore, blocked), permits.revisionOf(blocked)));
    }
    return { limit, number, perMs, blockedGuards };
  }

  #permitsOf(semaphore: string): Semaphore {
    return this.#semaphores.get(semaphore) ?? this.#emptySemaphore;
  }

  #setPermit(semaphore: string, number: number, held: HeldPermit): void {
    const permits = this.#semaphores.get(semaphore) ?? new Semaphore(this.#searchOffset);
    this.#semaphores.set(semaphore, permits);
    permits.hold(number, held);
    this.#notePreemptible(semaphore, permits);
  }

  #notePreemptible(semaphore: string, permits: Semaphore): void {
    if (permits.preemptible > 0) this.#preemptible.add(semaphore);
    else if (this.#preemptible.size > 0) this.#preemptible.delete(semaphore);
  }

  /** Records that a permit has no entry. A reservation stays, and now expects none. */
  #noteAbsent(semaphore: string, number: number, held: HeldPermit): void {
    if (held.status === "issued") this.#drop(semaphore, number);
    else if (held.status === "reserved")
      this.#setPermit(semaphore, number, { ...held, revision: 0 });
    else this.#setPermit(semaphore, number, { status: "reserved", revision: 0 });
  }

  #drop(semaphore: string, number: number): void {
    const permits = this.#semaphores.get(semaphore);
    if (!permits) return;
    permits.free(number);
    this.#notePreemptible(semaphore, permits);
    if (permits.isEmpty) this.#semaphores.delete(semaphore);
  }
}
