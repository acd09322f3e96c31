/**
 * Starts "deferred" runs: those that wait for the tasks and `onFailed` hooks of an earlier run to
 * end (`broker/retry/deferral.ts`).
 *
 * A run stops waiting for a hook that no worker has had for a while (`missing-hooks.ts` there). So
 * this file follows the workers, and tells the next leader how long each hook has been missing.
 */

import { runLoop } from "../base/async/loop.ts";
import { type StillDeferred, startDeferred } from "../broker/retry/deferral.ts";
import type { MissingSince } from "../broker/retry/missing-hooks.ts";
import { follow } from "../coordination/follower.ts";
import type { Entry, Store, WatchBatch } from "../store/store.ts";
import { WORKERS_RANGE } from "../task/keys/keyspace.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import type { Handover } from "./handover.ts";
import type { LeaderWaits } from "./leader-waits.ts";
import type { BeatDeps } from "./leadership.ts";

/** The deferred runs of one loop, by their entries under `over/`. */
export class DeferredStarter implements AsyncDisposable {
  readonly #beat: BeatDeps;
  readonly #waits: LeaderWaits;
  readonly #changed: (key: string) => void;
  readonly #runs = new Map<Entry, { readonly missingSince: MissingSince; needsWorkers: boolean }>();
  readonly #ending = new AbortController();
  #following: Promise<void> | undefined;

  /** When a worker comes or goes, `changed` gets the key of each run that waits for hooks. */
  constructor(beat: BeatDeps, handover: Handover, changed: (key: string) => void) {
    this.#beat = beat;
    this.#waits = handover.waitsOf("hooks");
    this.#changed = changed;
  }

  /** Starts a run, unless it waits for `steps` or for something else. */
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
    for (const hook of missingSince.keys()) {
      missingSince.set(hook, clock.monotonic() - this.#waits.waitedMs(`${entry.key}\n${hook}`));
    }
    run.needsWorkers = result.needsWorkers ?? false;
    if (run.needsWorkers) this.#following ??= this.#followWorkers();
    return result;
  }

  /** Forgets all runs but those of `jobs`, and the waits for hooks that are no longer missing. */
  keep(jobs: ReadonlyMap<string, { readonly entry: Entry }>): void {
    for (const entry of this.#runs.keys()) {
      if (jobs.get(entry.key)?.entry !== entry) this.#runs.delete(entry);
    }
    this.#waits.keep((name) => {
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
      for (const [{ key }, { needsWorkers }] of this.#runs) if (needsWorkers) this.#changed(key);
    };
    const apply = ({ events }: WatchBatch) => {
      if (events.some((event) => event.type === "delete" || event.entry.version === 1)) reset();
    };
    return runLoop("leftovers", this.#beat, this.#ending.signal, (signal) =>
      follow(this.#beat.store, WORKERS_RANGE, { reset, apply }, signal),
    );
  }
}
