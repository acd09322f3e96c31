/**
 * Starts deferred runs for the Beat's loop in `leftovers.ts`. A new run, as after a retry, is
 * deferred while the tasks or `onFailed` hooks of an earlier run, or tasks that it replaces, have
 * not ended (`broker/retry/deferral.ts`). That loop calls `tryStart` for the workflow's entry under
 * `over/`, the key which records that the earlier run has ended.
 *
 * A run does not wait for ever for a hook that no live worker can execute. So this class measures
 * how long each hook has been without a worker, in a way that survives a change of leader, and
 * watches the workers in order to try again when one comes or goes.
 */

import { runLoop } from "../base/async/loop.ts";
import { type StillDeferred, startDeferred } from "../broker/retry/deferral.ts";
import type { MissingSince } from "../broker/retry/missing-hooks.ts";
import { follow } from "../coordination/follower.ts";
import type { Entry, Store, WatchBatch } from "../store/store.ts";
import { WORKERS_RANGE } from "../task/keys/keyspace.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import type { Handover } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";
import type { Stopwatches } from "./stopwatches.ts";

/** The deferred runs of one loop, by their entries under `over/`. */
export class DeferredStarter implements AsyncDisposable {
  readonly #beat: BeatDeps;
  /** How long each hook has had no worker, also under earlier leaders. Named `{key}\n{hook}`. */
  readonly #hookStopwatches: Stopwatches;
  readonly #onWorkersChanged: (key: string) => void;
  /**
   * For each run that was tried: since when each of its hooks has had no worker, and whether a
   * change of the workers matters to it. A rewritten key is a new `Entry`, and counts as untried.
   */
  readonly #runs = new Map<Entry, { readonly missingSince: MissingSince; needsWorkers: boolean }>();
  readonly #ending = new AbortController();
  #following: Promise<void> | undefined;

  /** When a worker comes or goes, the callback gets the key of each run that waits for hooks. */
  constructor(beat: BeatDeps, handover: Handover, onWorkersChanged: (key: string) => void) {
    this.#beat = beat;
    this.#hookStopwatches = handover.stopwatchesOf("hooks");
    this.#onWorkersChanged = onWorkersChanged;
  }

  /**
   * Starts the run if nothing holds it back, or returns what it still waits for. `steps` lists the
   * steps of the earlier run that are still active.
   */
  async tryStart(
    store: Store,
    entry: Entry,
    task: StoredTask,
    steps: readonly string[],
  ): Promise<"started" | StillDeferred> {
    const { clock } = this.#beat;
    const missingSince: MissingSince = this.#runs.get(entry)?.missingSince ?? new Map();
    // A worker that comes during the reads below must not be missed.
    const run = { missingSince, needsWorkers: true };
    this.#runs.set(entry, run);
    const result: StillDeferred | "started" =
      steps.length > 0 ? { steps } : await startDeferred(store, clock, task, missingSince);
    if (result === "started") return result;
    // `startDeferred` knows only this leader's time. If a hook's stopwatch shows 20 s because of
    // earlier leaders, the next try must see the hook as missing since 20 s ago.
    for (const hook of missingSince.keys()) {
      const name = `${entry.key}\n${hook}`;
      missingSince.set(hook, clock.monotonic() - this.#hookStopwatches.measureMs(name));
    }
    run.needsWorkers = result.needsWorkers ?? false;
    if (run.needsWorkers) this.#following ??= this.#followWorkers();
    return result;
  }

  /**
   * Discards the runs that are not among the loop's current `jobs`, and the waits for hooks that
   * are no longer missing.
   */
  discardObsolete(jobs: ReadonlyMap<string, { readonly entry: Entry }>): void {
    for (const entry of this.#runs.keys()) {
      if (jobs.get(entry.key)?.entry !== entry) this.#runs.delete(entry);
    }
    this.#hookStopwatches.keepOnly((name) => {
      const [key = "", hook = ""] = name.split("\n");
      const job = jobs.get(key);
      // A run that has not been tried yet keeps the waits of earlier leaders.
      return job !== undefined && (this.#runs.get(job.entry)?.missingSince.has(hook) ?? true);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    await this.#following;
  }

  #followWorkers(): Promise<void> {
    const reset = () => {
      for (const [{ key }, { needsWorkers }] of this.#runs)
        if (needsWorkers) this.#onWorkersChanged(key);
    };
    const apply = ({ events }: WatchBatch) => {
      // A key's first version is a new worker. Later versions are only updates of its record.
      if (events.some((event) => event.type === "delete" || event.entry.version === 1)) reset();
    };
    return runLoop("leftovers", this.#beat, this.#ending.signal, (signal) =>
      follow(this.#beat.store, WORKERS_RANGE, { reset, apply }, signal),
    );
  }
}
