/**
 * Updates the progress of sleeping tasks whose steps end on this worker (`steps/step-progress.ts`).
 *
 * Ended steps are counted and added to the progress of their tasks once per {@link PERIOD_MS}. In a
 * long list only every n-th step counts, for its neighbours as well, so that each write adds about
 * one percent or more. A list of any length causes about a hundred writes, however many workers it
 * has.
 *
 * Nothing relies on these counts. They are dropped when the task has woken up, because it then
 * knows its progress itself, and when the store is away or this worker stops.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { ParentSeen } from "../../broker/moves/parent-update.ts";
import { keyUnchanged } from "../../store/part.ts";
import type { Revision, Store } from "../../store/store.ts";
import { clampPercent, progressWrite, STEPS_PERCENT_MAX } from "../../task/attempts/progress.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeProgress } from "../../task/records/decode.ts";

const PERIOD_MS = 1_000;

interface Counted {
  /** Revision of the state in which the task sleeps. */
  readonly revision: Revision;
  /** Percentage of the task that each step stands for. */
  readonly share: number;
  readonly ended: number;
}

/** Counts the ended steps of sleeping tasks. */
export class StepsEnded {
  readonly #store: Store;
  readonly #runtime: Runtime;
  #counted = new Map<string, Counted>();
  #isArmed = false;

  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
  }

  /** Takes note that task `id`, a step of `parent`, has ended. */
  note(id: string, { id: parent, state, revision }: ParentSeen, hasSucceeded: boolean): void {
    const { share, on = [], failures, stopping } = state?.asleep ?? {};
    if (share === undefined) return;
    // Only the parent knows whether this failure stops it.
    if (!hasSucceeded && (failures || stopping)) return;
    // This end wakes the parent.
    if (on.includes(id)) this.#counted.delete(parent);
    else this.#add(parent, { revision, share, ended: standsFor(id, share) });
  }

  #add(id: string, { revision, share, ended }: Counted): void {
    if (ended === 0) return;
    const before = this.#counted.get(id);
    const sum = before?.revision === revision ? before.ended + ended : ended;
    this.#counted.set(id, { revision, share, ended: sum });
    if (this.#isArmed) return;
    this.#isArmed = true;
    this.#runtime.clock.after(PERIOD_MS, () => this.#report());
  }

  async #report(): Promise<void> {
    const counted = [...this.#counted];
    this.#counted = new Map();
    this.#isArmed = false;
    await mapConcurrent(counted, ([id, each]) => this.#advanceProgress(id, each).catch(() => {}));
  }

  async #advanceProgress(id: string, counted: Counted): Promise<void> {
    const { revision, share, ended } = counted;
    const [stateKey, key] = [taskKey(id, "state"), taskKey(id, "progress")];
    const state = await this.#store.get(stateKey);
    // Most tasks have woken up by then.
    if (state?.modRevision !== revision) return;
    const entry = await this.#store.get(key);
    const before = entry && readOr(entry, decodeProgress);
    if (!entry || !before?.bySteps) return;
    const progress = {
      ...before,
      percent: clampPercent(Math.min(before.percent + share * ended, STEPS_PERCENT_MAX)),
      at: this.#runtime.clock.now(),
    };
    const guards = [keyUnchanged(stateKey, revision), keyUnchanged(key, entry.modRevision)];
    const part = { guards, writes: [progressWrite(id, progress)], witness: key };
    const [result] = await this.#store.commit([part]);
    // Another worker was faster.
    if (!result?.applied) this.#add(id, counted);
  }
}

/** Number of steps that the end of one counts for: in a long list, all of its stretch or none. */
function standsFor(id: string, share: number): number {
  const index = /\.(\d{5})$/.exec(id)?.[1];
  const stretch = index === undefined ? 1 : Math.ceil(1 / share);
  return (Number(index ?? 0) + 1) % stretch === 0 ? stretch : 0;
}
