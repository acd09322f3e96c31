/**
 * The *next run* of a schedule: the run that has no task yet, and will get one next. `etask/bullmq`
 * shows it as a delayed job, and can promote it.
 *
 * As in BullMQ, a schedule has at most one run that has not started. So it has no next run while
 * the task of its last run still waits for a worker.
 *
 * Nothing is stored for a next run. The commit that creates its task also changes the schedule's
 * record, so at any one revision a run is either the next one or a task.
 */
import { readBounded } from "../store/bounded-reads.ts";
import { keyRange, prefixRange } from "../store/range.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { scheduleKey, taskKey } from "../task/keys/keyspace.ts";
import { firstKeys } from "../task/query/key-scans.ts";
import type { TimePosition } from "../task/query/listing.ts";
import type { ComingTasks, QueueScope } from "../task/query/task-set.ts";
import type { MomentStore } from "../task/read/one-moment.ts";
import { hasTaskEnded, readTask, type StoredTask } from "../task/read/task-reader.ts";
import { type TaskView, viewOf } from "../task/read/view.ts";
import { hasBegun } from "../task/records/current.ts";
import { type StoredSchedule, schedulesIn } from "./change-schedule.ts";
import { nextUnhandledTick } from "./next-tick.ts";
import { tickId } from "./run-part.ts";
import type { ScheduleRecord } from "./schedule-record.ts";

const READS_AT_ONCE = 64;

/** The result of {@link readNextRun}. */
export interface NextRunTick {
  /** `undefined` if there is no next run. */
  readonly tick: number | undefined;
  /** Whether only a change of the schedule's record can change that. */
  readonly isSettled: boolean;
}

/** Finds the next run of a schedule. */
export async function readNextRun(
  store: Store,
  { name, record }: StoredSchedule,
): Promise<NextRunTick> {
  if (record.paused) return { tick: undefined, isSettled: true };
  const last = record.runs.findLast(({ triggered }) => !triggered);
  const task = last && last.end === undefined ? await readTask(store, last.id) : undefined;
  if (task && !hasStarted(task)) return { tick: undefined, isSettled: false };
  let isSettled = !task || hasTaskEnded(task);
  for (const tick of ticksToCome(record)) {
    if (!(await taskExists(store, tickId(name, tick)))) return { tick, isSettled };
    // An earlier schedule of this name has promoted that run. The Beat will pass it over too.
    isSettled = false;
  }
  return { tick: undefined, isSettled };
}

function hasStarted(task: StoredTask): boolean {
  return hasBegun(task.state ?? {}) || hasTaskEnded(task);
}

function* ticksToCome(record: ScheduleRecord): Generator<number> {
  yield* record.buffered;
  for (let tick = record.nextTick; tick !== undefined; tick = nextUnhandledTick(record, tick)) {
    yield tick;
  }
}

/** Those of a schedule's ticks that have no task. */
export async function withoutTasks(
  store: Store,
  name: string,
  ticks: readonly number[],
): Promise<number[]> {
  const exist = await Promise.all(ticks.map((tick) => taskExists(store, tickId(name, tick))));
  return ticks.filter((_, at) => !exist[at]);
}

async function taskExists(store: Store, id: string): Promise<boolean> {
  const page = await store.range(keyRange(taskKey(id, "spec")), { limit: 1, keysOnly: true });
  return page.entries.length > 0;
}

/** The next run of a schedule, which holds from `since` on while its record has this `revision`. */
interface Settled {
  readonly revision: Revision;
  readonly since: Revision;
  readonly run: TimePosition | undefined;
}

/**
 * The next runs of the schedules whose names have the prefix of a queue. Counts are polled, so it
 * reads only the keys of those schedules that have not changed since its last call.
 */
export class NextRuns implements ComingTasks {
  readonly #scope: QueueScope;
  /** By the key of the schedule. */
  #settled = new Map<string, Settled>();

  constructor(scope: QueueScope) {
    this.#scope = scope;
  }

  async list(moment: MomentStore): Promise<TimePosition[]> {
    const { clock, prefix } = this.#scope;
    const range = prefixRange(scheduleKey(prefix));
    const keys = await firstKeys({ store: moment, clock }, range, Infinity);
    const settled = new Map<string, Settled>();
    const runs: (TimePosition | undefined)[] = [];
    const changed: Entry[] = [];
    for (const entry of keys) {
      const known = this.#settled.get(entry.key);
      if (known?.revision === entry.modRevision && known.since <= moment.revision) {
        settled.set(entry.key, known);
        runs.push(known.run);
      } else changed.push(entry);
    }
    const readRun = async ({ key, modRevision: revision }: Entry, store: Store) => {
      const { run, isSettled } = await this.#read(store, key);
      if (isSettled) settled.set(key, { revision, since: moment.revision, run });
      return run;
    };
    const others = await readBounded<Store, Entry, Settled["run"]>(
      moment,
      changed,
      readRun,
      READS_AT_ONCE,
    );
    this.#settled = settled;
    return runs.concat(others).filter((run) => run !== undefined);
  }

  async view(moment: MomentStore, id: string): Promise<TaskView | undefined> {
    if (!id.includes("@")) return undefined;
    const { stored, run } = await this.#read(moment, scheduleKey(id.slice(0, id.indexOf("@"))));
    if (!stored || run?.id !== id) return undefined;
    const { task: name, queue, priority, input } = stored.record.definition;
    const schedule = { name: stored.name, tick: run.ms };
    const createdAt = Math.min(run.ms, this.#scope.clock.now());
    const spec = { id, name, queue, priority, input, schedule, createdAt, dueAt: run.ms };
    return viewOf({ spec, revision: 0 });
  }

  async #read(store: Store, key: string) {
    const entry = await store.get(key);
    const [stored] = schedulesIn(entry ? [entry] : []);
    if (stored?.record.definition.task !== this.#scope.queue) return { isSettled: true };
    const { tick, isSettled } = await readNextRun(store, stored);
    const run = tick === undefined ? undefined : { id: tickId(stored.name, tick), ms: tick };
    return { stored, run, isSettled };
  }
}
