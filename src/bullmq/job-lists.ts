/** Counts and lists the jobs of a queue. Keys say which they are, so only those are read. */
import type { App, Revision, TaskView } from "../index.ts";
import { invalid } from "./refusals.ts";
import { GETS_LIMIT, isRemoved, STATES_OF_TYPE, stateOf } from "./stored-job.ts";
import type { FinishedStatus, JobType } from "./types.ts";

type Sets = ReturnType<App["tasks"]["sets"]>;
type Moment = ReturnType<Sets["at"]>;
type SetName = Parameters<Sets["ids"]>[0];
type Slice = Parameters<Sets["ids"]>[1];

/** A job without a priority has etask's highest. The other types have no jobs. */
const SET_OF_TYPE: Readonly<Partial<Record<JobType, SetName>>> = {
  active: "running",
  completed: "succeeded",
  delayed: "scheduled",
  failed: "unsuccessful",
  prioritized: "pendingLower",
  waiting: "pending",
  wait: "pending",
};

/** The longest snooze in which a job gets the queue's limit. It counts as waiting meanwhile. */
const GETS_LIMIT_MS = 10_000;
/** A batch of jobs has at most this many, and fewer if their data is large. */
const BATCH_SIZE_MAX = 64;
const BATCH_CHARACTERS = 2_000_000;

/**
 * The jobs of one queue by type: the oldest first, or the one that runs next.
 *
 * `counts` and `list` each show one moment, with the next jobs of schedulers. `ids`, `batches` and
 * `read` serve changes of many jobs, so they have only stored jobs, as those are now.
 */
export class JobLists {
  readonly #app: App;
  readonly #key: string;
  readonly #prefix: string;
  readonly #sets: Sets;

  constructor(app: App, key: string, prefix: string) {
    const pendingDuring = { reason: GETS_LIMIT, ms: GETS_LIMIT_MS };
    this.#app = app;
    this.#key = key;
    this.#prefix = prefix;
    this.#sets = app.tasks.sets({ queue: key, prefix, pendingDuring });
  }

  /** How long to pause between lists of ended jobs; 0 with the index, or in a small queue. */
  get pauseMs(): number {
    return this.#sets.pauseMs;
  }

  /** The number of jobs of each type. */
  async counts(types: readonly JobType[]): Promise<number[]> {
    const sets = types.map(setOf);
    return this.#sets.atOneMoment((moment) =>
      Promise.all(sets.map((set) => (set ? moment.count(set) : 0))),
    );
  }

  /** That slice of each type. A task may be large, so only what `map` makes of it is kept. */
  list<Item>(
    types: readonly JobType[],
    slice: Slice,
    map: (task: TaskView) => Item,
  ): Promise<Item[]> {
    return this.#sets.atOneMoment(async (moment) => {
      // The ids come first, because reads of the past cost more as time passes.
      const idsOfTypes: string[][][] = [];
      for (const set of types.map(setOf)) {
        idsOfTypes.push(set ? await Array.fromAsync(moment.ids(set, slice ?? {})) : []);
      }
      const items = new Map<string, Item>();
      for (const [index, type] of types.entries()) {
        for await (const tasks of this.read(type, idsOfTypes[index] ?? [], moment)) {
          for (const task of tasks) items.set(task.id, map(task));
        }
      }
      return [...items.values()];
    });
  }

  /** The task with this id, or the stand-in for it if it is the next job of a scheduler. */
  storedOrNext(id: string): Promise<TaskView | undefined> {
    return this.#sets.atOneMoment((moment) => moment.task(id));
  }

  /** The ids of the tasks that the schedulers add next, with their times. */
  nextJobs(): Promise<{ id: string; ms: number }[]> {
    return this.#sets.atOneMoment((moment) => moment.coming());
  }

  /** Whether a job was delayed at that revision. */
  async hadDelayed(at: Revision): Promise<boolean> {
    const first = await this.#sets.at(at).ids("scheduled", { to: 1 }).next();
    return !first.done;
  }

  /** The present revision, unless a job is waiting or prioritized. */
  revisionWithoutWaiting(): Promise<Revision | undefined> {
    return this.#sets.revisionWithoutPending();
  }

  /** The tasks of the jobs that have ended up to this one, without the newest `kept` of them. */
  async surplus(
    status: FinishedStatus,
    id: string,
    endedAt: number,
    kept: number,
  ): Promise<string[] | undefined> {
    // The job itself may be gone, or have ended again. Then the times of the others decide.
    const ms = Math.min(Number((await this.#app.tasks.get(id))?.finishedAt ?? endedAt), endedAt);
    return this.#sets.surplus(status === "failed" ? "unsuccessful" : "succeeded", { id, ms }, kept);
  }

  /** The ids of the jobs' tasks. */
  async ids(type: JobType, slice?: Slice): Promise<string[]> {
    const set = setOf(type);
    const all: string[] = [];
    if (set) for await (const ids of this.#sets.ids(set, slice)) all.push(...ids);
    return all;
  }

  /** The jobs' tasks, a few at a time. Jobs that get the type after the call are left out. */
  async *batches(type: JobType, slice?: Slice): AsyncGenerator<TaskView[], void> {
    const set = setOf(type);
    if (set) yield* this.read(type, this.#sets.ids(set, slice));
  }

  /** Reads these tasks a few at a time, now or at a moment. Yields those of jobs of the type. */
  async *read(
    type: JobType,
    pages: AsyncIterable<readonly string[]> | Iterable<readonly string[]>,
    moment?: Moment,
  ): AsyncGenerator<TaskView[], void> {
    const readTask = (id: string) => (moment ? moment.task(id) : this.#app.tasks.get(id));
    // The size is unknown at first, and the caller may want only the first job.
    let size = 1;
    for await (const ids of pages) {
      for (let start = 0; start < ids.length;) {
        const some = ids.slice(start, start + size);
        const found = await Promise.all(some.map(readTask));
        const tasks = found.filter((task) => task !== undefined);
        start += some.length;
        size = Math.min(size * 4, BATCH_SIZE_MAX, batchSizeLike(tasks));
        yield tasks.filter((task) => this.#isJobOf(type, task, moment));
      }
    }
  }

  /** Makes the next counts current, after this process has changed ended jobs. */
  forget(): void {
    this.#sets.forget();
  }

  #isJobOf(type: JobType, task: TaskView, moment: Moment | undefined): boolean {
    if (task.name !== this.#key || !task.id.startsWith(this.#prefix) || task.parent) return false;
    if (isRemoved(task)) return false;
    // It had the type at the moment, and has changed since.
    if (moment && task.revision > moment.revision) return true;
    // The index decides between `waiting` and `prioritized`, as it does for the counts.
    return STATES_OF_TYPE[stateOf(task)][0] === STATES_OF_TYPE[type][0];
  }
}

function setOf(type: JobType): SetName | undefined {
  if (Object.hasOwn(STATES_OF_TYPE, type)) return SET_OF_TYPE[type];
  throw invalid("The type of jobs", `one of ${Object.keys(STATES_OF_TYPE).join(", ")}`, type);
}

/** How many tasks fit into a batch, judging by the first of these. */
function batchSizeLike([task]: readonly TaskView[]): number {
  return Math.ceil(BATCH_CHARACTERS / JSON.stringify([task?.input, task?.result]).length);
}
