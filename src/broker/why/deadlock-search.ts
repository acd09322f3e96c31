/**
 * Finds deadlocks: tasks that wait for each other's permits. Under a limit of the kind
 * `unfinished`, a workflow keeps its permit until it has ended. Meanwhile it may wait for a step
 * that needs the same permit, or one that another workflow keeps, which waits in turn.
 *
 * The search goes from a waiting task to the holders of the permits that it needs, and from a
 * sleeping workflow to the steps that it waits for. A path that comes back to one of its tasks is a
 * deadlock. Only tasks that cannot go on in any other way count. After reading {@link READS_MAX}
 * tasks, the search gives up and reports no deadlock.
 */
import type { Store } from "../../store/store.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { limitsToPass } from "../../task/records/index-entries.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { readPermitCache } from "../limits/permits-of.ts";
import { holdersOf } from "./limit-holders.ts";

const READS_MAX = 50;

/** One search for a deadlock. */
export class DeadlockSearch {
  readonly #store: Store;
  readonly #now: number;
  #reads = 0;

  constructor(store: Store, now: number) {
    this.#store = store;
    this.#now = now;
  }

  /** Whether all holders of the limit's permits wait for task `id`. */
  isDeadlockedFor(limit: LimitRecord, id: string): Promise<boolean> {
    return this.#isDeadlocked(limit, new Set([id]));
  }

  async #allWait(ids: readonly string[], path: ReadonlySet<string>): Promise<boolean> {
    for (const id of ids) if (!(await this.#waits(id, path))) return false;
    return ids.length > 0;
  }

  /** Whether a task waits for another one on `path`, and nothing else can let it go on. */
  async #waits(id: string, path: ReadonlySet<string>): Promise<boolean> {
    if (path.has(id)) return true;
    this.#reads += 1;
    if (this.#reads > READS_MAX) return false;
    const { task } = await readRecords(this.#store, id);
    if (!task) return false;
    const { spec, state } = task;
    const longerPath = new Set([...path, id]);
    const { on = [], signals, until } = state?.asleep ?? {};
    // `on` lists the child tasks that a sleeping workflow waits for. If a signal or a timer can
    // wake the workflow too, it is not deadlocked.
    if (on.length > 0) return !signals && until === undefined && this.#allWait(on, longerPath);
    if (currentState(spec, state).state !== "pending") return false;
    for (const limit of limitsToPass(spec, state)) {
      if (await this.#isDeadlocked(limit, longerPath)) return true;
    }
    return false;
  }

  /**
   * Whether a limit is full, and all its holders wait for a task on `path`. Only an `unfinished`
   * limit can deadlock, because only its permits are kept while their tasks wait.
   */
  async #isDeadlocked(limit: LimitRecord, path: ReadonlySet<string>): Promise<boolean> {
    if (limit.kind !== "unfinished") return false;
    const cache = await readPermitCache(this.#store, [limit]);
    if (!cache.obstacle([limit], this.#now)) return false;
    const ids = (await holdersOf(this.#store, limit)).map(({ id }) => id);
    return this.#allWait(ids, path);
  }
}
