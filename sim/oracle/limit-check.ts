/**
 * Checks the invariants of tasks with limits; `sim/README.md` describes them.
 *
 * A permit is judged by its holder: a task whose state names it, or a handler that is still
 * running. The settings at the time of the grant decide who may have one. A worker that has
 * reserved permits may run that many tasks without permits of their own, but no more.
 */
import type { WatchBatch, WatchEvent } from "../../src/store/store.ts";
import { parsePermitKey, semaphoreOf } from "../../src/task/keys/limit-keys.ts";
import type { LimitRecord, PermitRecord } from "../../src/task/records/limit-record.ts";
import { decodePermit } from "../../src/task/records/limit-record.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import { formatOf } from "../../src/task/records/task-format.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import { SAGAS } from "../sagas/program.ts";
import type { Ledger, Run } from "../world/ledger.ts";
import { Budgets } from "./budgets.ts";
import type { Finding, Invariant } from "./finding.ts";
import type { HistoryCheck } from "./history-check.ts";
import { LimitNumbers } from "./limit-numbers.ts";
import { isNoted, type TaskStep } from "./task-step.ts";

/** The time of an event, and how far clocks have been apart until then. */
export interface LimitMoment {
  readonly at: number;
  readonly skewMs: number;
}

interface Permit extends PermitRecord {
  readonly semaphore: string;
  readonly revision: number;
  readonly version: number;
}

/** A take with the permits that it needed. */
interface Take {
  readonly id: string;
  readonly fence: number;
  readonly worker: string;
  /** The semaphores in which it uses a permit of its worker. */
  readonly lent: readonly string[];
  readonly permits: readonly string[];
  /** Those of them that it keeps until its end. */
  readonly kept: readonly string[];
  readonly limits: readonly LimitRecord[];
  /** Its handler is left standing between two steps. */
  readonly stands: boolean;
}

/** Clocks show whole milliseconds. */
const ROUNDING_MS = 2;
/** An unused permit is returned within this time: a lease has to end, and a rescuer to check. */
const LEFT_MS_MAX = 90_000;
/** A worker with a free slot takes a task that waits for a free permit within this time. */
const IDLE_MS_MAX = 10_000;

/** Checks permits and their holders. */
export class LimitCheck {
  readonly findings: Finding[] = [];
  readonly #history: HistoryCheck;
  readonly #ledger: Ledger;
  readonly #numbers = new LimitNumbers();
  readonly #budgets = new Budgets();
  readonly #permits = new Map<string, Permit>();
  /** By task and fence. */
  readonly #takes = new Map<string, Take>();
  readonly #lastTake = new Map<string, Take>();
  /** Takes that use a permit of their worker. */
  readonly #lentTakes = new Set<Take>();
  /** Since when a temporary violation has lasted. */
  readonly #since = new Map<string, number>();
  #now: LimitMoment = { at: 0, skewMs: 0 };
  /** Tasks that have just changed state, and were waiting before. */
  #waited: ReadonlySet<string> = new Set();

  constructor(history: HistoryCheck, ledger: Ledger) {
    this.#history = history;
    this.#ledger = ledger;
  }

  /** Checks one revision, which `HistoryCheck` has replayed already. */
  step({ revision, events }: WatchBatch, steps: readonly TaskStep[], now: LimitMoment): void {
    this.#now = now;
    const waited = steps.filter(({ before }) => before && before.state !== "running");
    this.#waited = new Set(waited.map(({ id }) => id));
    const given = new Map<string, Permit>();
    const touched = new Set<string>();
    for (const event of events) {
      if (!parsePermitKey(event.key)) continue;
      const before = this.#permits.get(event.key);
      this.#note(event, given);
      if (!before) continue;
      const { id } = before;
      // The state of a task that has kept its permit names the current holder.
      if (id && before.perMs === undefined && given.get(event.key)?.id === id) {
        given.delete(event.key);
        continue;
      }
      const hasSucceeded = steps.some((step) => step.id === id && step.next?.state === "succeeded");
      this.#checkFreed(event, before, hasSucceeded);
      if (id) touched.add(id);
    }
    for (const [key, permit] of given) {
      const its = ({ next, task }: TaskStep) =>
        next?.worker === permit.worker &&
        task.spec?.limits?.some((limit) => semaphoreOf(limit) === permit.semaphore);
      this.#checkGiven(revision, key, permit, permit.id ?? steps.find(its)?.id ?? "nobody");
    }
    for (const event of events) {
      this.#numbers.apply(event);
      const lack = this.#budgets.apply(event, now.at, now.skewMs + ROUNDING_MS);
      if (lack) this.#find("W8", revision, event.key, lack);
    }
    for (const step of steps) {
      if (step.next?.state === "running" && !isNoted(step)) this.#noteTake(step);
      touched.add(step.id);
    }
    for (const id of touched) this.#checkTask(revision, id);
    this.#checkLent(revision);
  }

  /** A handler starts. */
  started({ id, fence, byHand, given }: Run): void {
    const take = this.#takes.get(`${id}@${fence}`);
    if (!take) return;
    // A workflow resumes for free.
    if (!byHand && !take.stands) this.#budgets.started(take.limits, this.#now.at, given?.realCost);
    if (!byHand && this.#history.isAlive(take.worker)) {
      for (const key of take.permits) {
        if (this.#permits.get(key)?.id === id) continue;
        this.#find("W8", fence, id, `its handler starts without ${key}, which it has lost`);
      }
    }
  }

  /** Permits that have been unused for too long. Call it repeatedly while there are no faults. */
  left(): string[] {
    const left = [...this.#permits].filter(([key, permit]) => this.#isLeft(key, permit));
    return this.#lasting(
      "left",
      left.map(([key]) => key),
      LEFT_MS_MAX,
    );
  }

  /** Whether any permit is in use, apart from those of earlier starts. */
  get busy(): boolean {
    return [...this.#permits.values()].some(({ perMs }) => perMs === undefined);
  }

  /** Tasks that could start but do not, although a worker has a free slot. */
  stuck(at: number): string[] {
    this.#now = { ...this.#now, at };
    const open = this.#history.openQueues(this.zombies());
    const openForIdle = this.#history.openQueues(this.zombies(), 1);
    const stuck: string[] = [];
    for (const [id, { spec, state, ready }] of this.#history.tasks) {
      const isIdle = spec?.when === "idle";
      const queues = isIdle ? openForIdle : open;
      if (!spec?.limits || ready.size === 0 || !queues.has(state?.queue ?? spec.queue)) continue;
      const needed = spec.limits.filter(({ kind }) => kind !== "unfinished" || !state?.kept);
      if (needed.every((limit) => this.#hasCapacity(limit, isIdle))) stuck.push(id);
    }
    return this.#lasting("stuck", stuck, IDLE_MS_MAX);
  }

  /** Workers of handlers whose attempts are over; each may still occupy a slot. */
  zombies(): string[] {
    return this.#ledger.runs.flatMap(({ id, fence, over }) => {
      const take = over ? undefined : this.#takes.get(`${id}@${fence}`);
      const { state } = this.#history.tasks.get(id) ?? {};
      const runs = state?.state === "running" && this.#lastTake.get(id) === take;
      return take && !runs ? [take.worker] : [];
    });
  }

  /** Subjects that were reported by every call for more than `ms`. */
  #lasting(what: string, subjects: readonly string[], ms: number): string[] {
    const { at } = this.#now;
    const names = new Set(subjects.map((subject) => `${what} ${subject}`));
    for (const name of this.#since.keys()) {
      if (name.startsWith(what) && !names.has(name)) this.#since.delete(name);
    }
    for (const name of names) if (!this.#since.has(name)) this.#since.set(name, at);
    return subjects.filter((subject) => at - (this.#since.get(`${what} ${subject}`) ?? at) > ms);
  }

  #note(event: WatchEvent, given: Map<string, Permit>): void {
    const { key } = event;
    if (event.type === "delete") {
      this.#permits.delete(key);
      given.delete(key);
      return;
    }
    const { semaphore = "" } = parsePermitKey(key) ?? {};
    const { value } = event.entry;
    const [revision, version] = [event.modRevision, versionOf(value)];
    const permit = { ...decodePermit(value), semaphore, revision, version };
    this.#permits.set(key, permit);
    given.set(key, permit);
  }

  /** A permit passes to somebody else or is returned: its holder must not need it any more. */
  #checkFreed(event: WatchEvent, permit: Permit, hasSucceeded: boolean): void {
    const { id, worker, perMs, at = 0, revision } = permit;
    const { type, key, modRevision } = event;
    if (id === undefined) {
      if (type === "put") this.#find("W8", modRevision, key, `it was given away by ${worker}`);
      return;
    }
    if (perMs !== undefined) {
      // A take that came too late is no start: its handler has not begun.
      const started = this.#ledger.runsOf.get(id)?.some(({ fence }) => fence === revision);
      if (type === "delete" && !started) return;
      // Whoever takes over the permit sets the period for which starts count.
      const counts = type === "put" ? (decodePermit(event.entry.value).perMs ?? perMs) : perMs;
      const leftMs = at + counts - this.#wall - this.#now.skewMs;
      if (leftMs > ROUNDING_MS) this.#find("W8", modRevision, key, "it still counts");
      return;
    }
    // Only the commit of a success may pass a permit on.
    if (type === "put" && !hasSucceeded)
      this.#find("W8", modRevision, key, `it was given away although ${id} had it`);
    if (this.#ledger.released.has(id) && key.includes(".again/")) return;
    const running = this.#runOf(id, key);
    if (running) {
      const what = `it was given back while the handler of ${id} ran (attempt ${running.attempt})`;
      this.#find("W8", modRevision, key, what);
    }
  }

  /** The running handler that needs a permit, in a live worker. */
  #runOf(id: string, key: string): Run | undefined {
    return this.#ledger.runsOf.get(id)?.find(({ over, fence, byHand }) => {
      const take = this.#takes.get(`${id}@${fence}`);
      // A handler with steps stays where it is when its attempt has ended, and does nothing.
      if (over || byHand || take?.stands || !take?.permits.includes(key)) return false;
      // Unfinished tasks are counted by task, and stop counting with the task, not with earlier
      // attempts.
      const isEarlier = this.#lastTake.get(id) !== take || this.#waited.has(id);
      if (take.kept.includes(key) && isEarlier) return false;
      return this.#history.isAlive(take.worker);
    });
  }

  #checkGiven(revision: number, key: string, { semaphore }: Permit, id: string): void {
    const parsed = parsePermitKey(key);
    const { spec } = this.#history.tasks.get(id) ?? {};
    const limit = spec?.limits?.find((each) => semaphoreOf(each) === semaphore);
    if (!limit || !parsed) {
      this.#find("W8", revision, key, `it was given to ${id}, which does not need it`);
      return;
    }
    if (this.#numbers.isPaused(limit, this.#wall + this.#now.skewMs)) {
      this.#find("W8", revision, key, "it was given while its limit was paused");
    }
    const { count, perMs } = this.#numbers.of(limit);
    const out = this.#out(semaphore, perMs, this.#now.skewMs);
    if (out > count)
      this.#find("W8", revision, key, `${out} permits are in use, but only ${count} are allowed`);
  }

  /**
   * Number of permits in use; for limits of starts, those that count by a clock that is this far
   * ahead.
   */
  #out(semaphore: string, perMs: number | undefined, aheadMs: number): number {
    const now = this.#wall + aheadMs + (perMs === undefined ? 0 : ROUNDING_MS);
    const counts = (permit: Permit) =>
      permit.semaphore === semaphore && (perMs === undefined || (permit.at ?? 0) + perMs > now);
    return [...this.#permits.values()].filter(counts).length;
  }

  /** Permits given back by idle tasks are available to all other tasks. */
  #hasCapacity(limit: LimitRecord, isIdle: boolean): boolean {
    const { at, skewMs } = this.#now;
    if (this.#numbers.isPaused(limit, EPOCH_MS + at - skewMs)) return false;
    if (limit.kind === "ready") return true;
    const { count, perMs } = this.#numbers.of(limit);
    if (limit.cost !== undefined)
      return this.#budgets.held(limit, EPOCH_MS + at - skewMs) + limit.cost <= count;
    const givenBack = isIdle ? 0 : this.#givenBack(semaphoreOf(limit));
    return this.#out(semaphoreOf(limit), perMs, -skewMs) - givenBack < count;
  }

  /** Permits of idle tasks that are being told to stop. */
  #givenBack(semaphore: string): number {
    const isRunning = ({ id = "", worker }: Permit) =>
      this.#history.tasks.get(id)?.state?.state === "running" && this.#history.takes(worker);
    const its = [...this.#permits.values()].filter((permit) => permit.semaphore === semaphore);
    return its.filter((permit) => permit.preempt && isRunning(permit)).length;
  }

  #noteTake({ revision, id, next, task }: TaskStep): void {
    const { limits = [] } = task.spec ?? {};
    const state = next as StateRecord;
    const permits = [...(state.permits ?? []), ...(state.kept ?? [])];
    const lent: string[] = [];
    for (const limit of limits) {
      // A budget has no permits.
      if (limit.kind === "ready" || limit.cost !== undefined) continue;
      const semaphore = semaphoreOf(limit);
      if (
        limit.kind === "running" &&
        !permits.some((key) => parsePermitKey(key)?.semaphore === semaphore)
      ) {
        lent.push(semaphore);
        continue;
      }
      const its = [...this.#permits].some(
        ([, permit]) =>
          permit.semaphore === semaphore &&
          permit.id === id &&
          (permit.revision === revision || limit.kind === "unfinished"),
      );
      if (!its) this.#find("W8", revision, id, `it was taken without a permit of ${semaphore}`);
    }
    const { worker = "", kept = [] } = state;
    const stands =
      ["flow", ...SAGAS].includes(task.spec?.name ?? "") || "stages" in Object(task.spec?.input);
    const take = { id, fence: revision, worker, lent, permits, kept, limits, stands };
    this.#takes.set(`${id}@${revision}`, take);
    this.#lastTake.set(id, take);
    if (lent.length > 0) this.#lentTakes.add(take);
  }

  /** No worker may run more tasks on its own permits than it has reserved. */
  #checkLent(revision: number): void {
    const runs = new Map<string, number>();
    for (const take of this.#lentTakes) {
      if (!this.#runs(take)) this.#lentTakes.delete(take);
      else {
        for (const semaphore of take.lent) {
          const of = `${take.worker} ${semaphore}`;
          runs.set(of, (runs.get(of) ?? 0) + 1);
        }
      }
    }
    for (const [of, count] of runs) {
      const has = [...this.#permits.values()].filter(
        ({ id, worker, semaphore }) => id === undefined && `${worker} ${semaphore}` === of,
      ).length;
      if (count <= has) continue;
      this.#find(
        "W8",
        revision,
        of,
        `${count} run on permits of their worker, which has only ${has}`,
      );
    }
  }

  /** Whether an attempt holds its task, or its handler is still running. */
  #runs(take: Take): boolean {
    const { id, fence, worker, stands } = take;
    const { state } = this.#history.tasks.get(id) ?? {};
    if (state?.state === "running" && this.#lastTake.get(id) === take) return true;
    const run = this.#ledger.lastRun(id, fence);
    return run !== undefined && !run.over && !stands && this.#history.isAlive(worker);
  }

  /** A task must really have the permits that its state names, and they are hidden with it. */
  #checkTask(revision: number, id: string): void {
    const { spec, state } = this.#history.tasks.get(id) ?? {};
    const keys = state ? permitsOf(state) : [];
    if (keys.length === 0) return;
    const hiddenIn = spec ? versionOf(formatOf(spec, state).encode({ id })) : 0;
    for (const key of keys) {
      const { id: owner, version = 0 } = this.#permits.get(key) ?? {};
      if (owner !== id) {
        this.#find("W8", revision, id, `it needs ${key}, which is ${owner ?? "nobody"}'s`);
      } else if (hiddenIn > 2 && version < hiddenIn) {
        this.#find("W8", revision, id, `a version that cannot read its state would free ${key}`);
      }
    }
  }

  #isLeft(key: string, { id, worker, semaphore, perMs }: Permit): boolean {
    if (id === undefined) {
      const isNeeded = (take: Take) => take.worker === worker && take.lent.includes(semaphore);
      return !this.#history.isAlive(worker) || ![...this.#lentTakes].some(isNeeded);
    }
    const { state } = this.#history.tasks.get(id) ?? {};
    if (perMs !== undefined || (state && permitsOf(state).includes(key))) return false;
    return this.#runOf(id, key) === undefined;
  }

  get #wall(): number {
    return EPOCH_MS + this.#now.at;
  }

  #find(invariant: Invariant, revision: number, subject: string, what: string): void {
    this.findings.push({ invariant, revision, subject, what });
  }
}

function versionOf(record: Uint8Array): number {
  return (JSON.parse(Buffer.from(record).toString()) as { v: number }).v;
}

/** The permits of a task in this state. */
function permitsOf({ state, permits = [], kept = [] }: StateRecord): readonly string[] {
  if (isFinal(state)) return [];
  return state === "running" ? [...permits, ...kept] : kept;
}
