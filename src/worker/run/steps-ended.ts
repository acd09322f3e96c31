/**
 * Advances the progress of a sleeping workflow when its child tasks end on this worker. The
 * workflow has no handler in memory that could do so. When it went to sleep, it stored the
 * percentage that each child is worth, its `share` (`steps/step-progress.ts`).
 *
 * Ended children are counted, and their shares are added to the parent's progress once per
 * {@link PERIOD_MS}. In a large map only every n-th child counts, for n children at once, so that
 * each write adds about one percent or more. A map of any size thus causes about a hundred writes,
 * however many workers run it.
 *
 * Nothing relies on these counts. They are dropped when the parent has woken up, because it then
 * computes its progress itself, and when the store is unreachable or this worker stops.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { remember } from "../../base/collections/remember.ts";
import type { ParentSnapshot } from "../../broker/moves/parent-update.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { clampPercent, STEPS_PERCENT_MAX } from "../../task/attempts/progress.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeProgress } from "../../task/records/decode.ts";
import { encodeRecord } from "../../task/records/records.ts";

const PERIOD_MS = 1_000;
const REMEMBERED_MAX = 1_000;

interface Counted {
  /** Revision of the state in which the task sleeps. */
  readonly revision: Revision;
  /** Percentage of the task that each step stands for. */
  readonly share: number;
  /** The number of ended steps that have yet to be added to the progress. */
  readonly ended: number;
}

/** The progress that this worker has given a task during the sleep with that revision. */
interface Written {
  readonly sleep: Revision;
  readonly entry: Pick<Entry, "key" | "value" | "modRevision">;
}

/** Counts the ended steps of sleeping tasks. */
export class StepsEnded {
  readonly #store: Store;
  readonly #runtime: Runtime;
  #countedByParent = new Map<string, Counted>();
  /** By task id. It saves the reads for the next write, whose guards check it. */
  readonly #lastWritten = new Map<string, Written>();
  #isReportScheduled = false;

  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
  }

  /** Takes note that task `id`, a step of `parent`, has ended. */
  note(id: string, { id: parent, state, revision }: ParentSnapshot, hasSucceeded: boolean): void {
    const { share, on = [], failures, stopping } = state?.asleep ?? {};
    if (share === undefined) return;
    // With `failures` or `stopping`, a failure may stop the parent. Only the parent can tell.
    if (!hasSucceeded && (failures || stopping)) return;
    // `on` lists the children whose end wakes the parent, which then reports its own progress.
    if (on.includes(id)) this.#countedByParent.delete(parent);
    else this.#add(parent, { revision, share, ended: weightOf(id, share) });
  }

  #add(id: string, { revision, share, ended }: Counted): void {
    if (ended === 0) return;
    const before = this.#countedByParent.get(id);
    const sum = before?.revision === revision ? before.ended + ended : ended;
    this.#countedByParent.set(id, { revision, share, ended: sum });
    if (this.#isReportScheduled) return;
    this.#isReportScheduled = true;
    this.#runtime.clock.after(PERIOD_MS, () => this.#report());
  }

  async #report(): Promise<void> {
    const counted = [...this.#countedByParent];
    this.#countedByParent = new Map();
    this.#isReportScheduled = false;
    await mapConcurrent(counted, ([id, each]) => this.#advanceProgress(id, each).catch(() => {}));
  }

  async #advanceProgress(id: string, counted: Counted): Promise<void> {
    const { revision, share, ended } = counted;
    const [stateKey, key] = [taskKey(id, "state"), taskKey(id, "progress")];
    const known = this.#lastWritten.get(id);
    this.#lastWritten.delete(id);
    const entry = known?.sleep === revision ? known.entry : await this.#readIfAsleep(id, revision);
    const before = entry && readOr(entry, decodeProgress);
    // Leave the progress alone unless it was computed from steps. The handler may have set its own.
    if (!entry || !before?.bySteps) return;
    const { maps } = before;
    const progress = {
      ...before,
      ...(maps && { maps: { ...maps, ended: Math.min(maps.ended + ended, maps.total) } }),
      percent: clampPercent(Math.min(before.percent + share * ended, STEPS_PERCENT_MAX)),
      at: this.#runtime.clock.now(),
    };
    const guards = [keyUnchanged(stateKey, revision), keyUnchanged(key, entry.modRevision)];
    const value = encodeRecord(progress);
    const part = { guards, writes: [put(key, value)], witness: key };
    const [result] = await this.#store.commit([part]);
    // The task has woken up, or another worker has changed its progress. The next period will tell.
    if (!result?.applied) return this.#add(id, counted);
    const written = { key, value, modRevision: result.revision };
    remember(this.#lastWritten, id, { sleep: revision, entry: written }, REMEMBERED_MAX);
  }

  /** Reads a task's progress, unless it has left the sleep at `revision`, as most have by then. */
  async #readIfAsleep(id: string, revision: Revision): Promise<Entry | undefined> {
    const state = await this.#store.get(taskKey(id, "state"));
    return state?.modRevision === revision ? this.#store.get(taskKey(id, "progress")) : undefined;
  }
}

/**
 * How many steps the end of task `id` counts for. The ids of a map's tasks end in an index such as
 * `.00042`. With a share of 0.1 %, every tenth of them counts for 10, and the others for 0. Any
 * other task counts for 1.
 */
function weightOf(id: string, share: number): number {
  const index = /\.(\d{5})$/.exec(id)?.[1];
  const groupSize = index === undefined ? 1 : Math.ceil(1 / share);
  return (Number(index ?? 0) + 1) % groupSize === 0 ? groupSize : 0;
}
