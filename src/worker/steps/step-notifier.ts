/**
 * Tells a workflow's handler that waits in memory when one of its child tasks may have ended, or a
 * signal may have come. It listens to store keys, such as those of its children's states.
 *
 * If a child runs in this worker, its end is reported at once through `onKeyWritten`. For children
 * elsewhere, and for signals and failures, the keys are watched in the store once the handler has
 * waited for {@link WATCH_AFTER_MS}. A notification is only a hint to read again. Nothing is lost
 * if it never comes, because a workflow goes to sleep only if its steps are as it last read them.
 *
 * The success of a child in this worker needs no read at all, because its stored state is cached.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { remember } from "../../base/collections/remember.ts";
import type { AttemptEndResult } from "../../broker/moves/finish.ts";
import type { StateEntry } from "../../broker/moves/next-steps.ts";
import { firstChange, untilKeys } from "../../coordination/until-keys.ts";
import { withOwnValue } from "../../store/entry.ts";
import { keyRange } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";

/** The delay before keys are watched. Most children in this worker end sooner. */
const WATCH_AFTER_MS = 10;
/** Above this many keys, the delay grows in proportion: watches cost most in a busy worker. */
const KEYS_FEW = 10;

/** How often a watch checks for a lost event. That is soon, as the handler occupies memory. */
const CHECK = { everyMs: () => 5_000 };

const MISSED_MAX = 1_000;
const SUCCESSES_MAX = { count: 1_000, bytesEach: 4_096 };

/** The notifications for the handlers of one worker. */
export class StepNotifier {
  /** By key, the states of the last steps that have succeeded here. Each may be outdated. */
  readonly successes: Map<string, StateEntry> = new Map();
  readonly #store: Store;
  readonly #runtime: Runtime;
  /** The callback for each key that a handler listens to. */
  readonly #listening = new Map<string, () => void>();
  /** The last keys written here while nobody listened: a step may end before its handler waits. */
  readonly #missed = new Map<string, true>();
  /** The keys whose watch must not cause a read, because their success is being recorded here. */
  readonly #recording = new Map<string, Promise<unknown>>();

  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
  }

  /**
   * Called while this worker stores a child's success under `key`. Caches the stored state when
   * `recorded` resolves, before the caller's own `await` of it continues.
   */
  onStoringSuccess(key: string, recorded: Promise<AttemptEndResult | undefined>): void {
    const keep = (ended?: AttemptEndResult) => {
      this.#recording.delete(key);
      const state = ended?.kind === "succeeded" && ended.stored;
      if (!state || state.value.byteLength > SUCCESSES_MAX.bytesEach) return;
      remember(this.successes, key, withOwnValue(state), SUCCESSES_MAX.count);
    };
    const kept = recorded.then(keep, () => keep());
    this.#recording.set(key, kept);
  }

  onKeyWritten(key: string): void {
    const notify = this.#listening.get(key);
    if (notify) notify();
    else remember(this.#missed, key, true, MISSED_MAX);
  }

  /**
   * Calls `onChange` when one of the keys has changed, until the returned function is called.
   * Watches the store from revision `after`. Without it, reports only this worker's writes.
   */
  listen(keys: readonly string[], after: Revision | undefined, onChange: () => void): () => void {
    if (keys.length === 0) return () => {};
    let stopWatching: AbortController | undefined;
    for (const key of keys) {
      this.#listening.set(key, onChange);
      if (this.#missed.delete(key)) onChange();
    }
    const afterMs = WATCH_AFTER_MS * Math.max(1, this.#listening.size / KEYS_FEW);
    const cancel = this.#runtime.clock.after(afterMs, () => {
      stopWatching = new AbortController();
      if (after !== undefined)
        for (const key of keys) this.#watch(key, after, onChange, stopWatching.signal);
    });
    return () => {
      cancel();
      stopWatching?.abort();
      for (const key of keys)
        if (this.#listening.get(key) === onChange) this.#listening.delete(key);
    };
  }

  async #watch(key: string, after: Revision, onChange: () => void, signal: AbortSignal) {
    // If the watch fails, as after lost history, report a change too, so that the key is read.
    const wait = { after, signal, check: CHECK };
    await untilKeys(this.#store, [keyRange(key)], wait, firstChange).catch(() => {});
    await this.#recording.get(key);
    if (!signal.aborted) onChange();
  }
}
