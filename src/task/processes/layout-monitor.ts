/**
 * Notices when this process may no longer write tasks to its store. The key `meta` holds the
 * store's *layout*, the version of its data format (`records/meta.ts`). While this process runs, an
 * operator may raise the layout beyond what this release understands, or move the data to another
 * store with `etask store copy`. In both cases the monitor sets its `error`, for good.
 *
 * There are two ways to find out:
 *
 * - Workers, Beats and agents call `onNewer`, which watches the key.
 * - A producer checks as part of an enqueue, if the last check is more than 10 s old (`extras`,
 *   `checked`, `checking`). So an idle producer sends nothing to the store.
 */

import { pause, type Runtime, runLoop } from "../../base/async/loop.ts";
import { messageOf } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { type FollowerSink, follow } from "../../coordination/follower.ts";
import type { Extras } from "../../store/extras.ts";
import type { StoreInbox } from "../../store/inbox.ts";
import { keyUnchanged } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { mayHaveCodec } from "../codec/codec.ts";
import { META_KEY } from "../keys/keyspace.ts";
import {
  ensureLayout,
  INDEX_LAYOUT,
  type LayoutNeed,
  readMeta,
  SchemaVersionError,
  StoreMovedError,
} from "../records/meta.ts";
import { noteLayout } from "./known-layout.ts";

/** The layout is also read this often, because a watch can die unnoticed. */
const POLL_MS = 300_000;
/** How long a check is valid. */
export const LAYOUT_VALID_MS = 10_000;

/** What one app or agent knows of its store's layout. */
export class LayoutMonitor {
  /** Set for good once the layout is newer than this release. */
  error: SchemaVersionError | undefined;
  /** The revision of `meta` at the last check; 0 if it was absent. */
  revision: Revision = 0;
  /** False if no app with a codec had opened the store at the last check. */
  mayHaveCodec = false;
  /** Whether the layout had the index of tasks at the last check, be it whole or not. */
  writesIndex = false;
  readonly #store: Store;
  readonly #runtime: Runtime;
  /** The callbacks of `onNewer`. The key is watched while there are any. */
  readonly #listeners = new Set<() => void>();
  #checkedAt = Number.NEGATIVE_INFINITY;
  #watching: AbortController | undefined;

  constructor(store: Store, runtime: Runtime) {
    this.#store = store;
    this.#runtime = runtime;
  }

  /** Whether the last check is too old to rely on. */
  get isStale(): boolean {
    return this.isOlderThan(LAYOUT_VALID_MS);
  }

  /** Whether a watch reports each change of `meta`. */
  get isWatched(): boolean {
    return this.#watching !== undefined;
  }

  /** Whether the last check is at least this old. */
  isOlderThan(ms: number): boolean {
    return this.#runtime.clock.monotonic() - this.#checkedAt >= ms;
  }

  /**
   * The first check, which creates `meta` in an empty store. It throws if the layout is unknown, or
   * too old for one of the features in `needs`.
   */
  async open(needs: readonly LayoutNeed[] = []): Promise<void> {
    this.update(await ensureLayout(this.#store, this.#runtime.clock, needs));
  }

  /** Reads the layout again; throws what the store throws. */
  async refresh(): Promise<void> {
    this.update(await this.#store.get(META_KEY));
  }

  /** Reads the layout again, within a user's transaction. */
  async refreshIn(inbox: StoreInbox, tx: unknown): Promise<void> {
    const [meta] = await inbox.read(tx, [META_KEY]);
    // A read in a user's transaction has no revision, so keep the known one. If that is outdated,
    // the condition from `extras` fails later and corrects it.
    if (meta) this.update({ value: meta.value, modRevision: this.revision });
  }

  /**
   * Returns what to add to the commit that creates a task. If the last check is `validMs` old, that
   * is a condition that `meta` is unchanged, so that the enqueue needs no additional read.
   *
   * `settle` is then called with the commit's outcome. If `meta` has changed but the layout is
   * still usable, it returns `"drop"`, which sends the commit again without the condition.
   *
   * @throws SchemaVersionError (`SCHEMA_VERSION`) once the layout is newer; so does the commit.
   */
  extras(validMs: number = LAYOUT_VALID_MS): Extras | undefined {
    const { error, revision } = this;
    if (error) throw error;
    if (!this.isOlderThan(validMs)) return undefined;
    const settle: Extras["settle"] = ({ applied, found: [meta] }) => {
      if (applied || (meta?.modRevision ?? 0) === revision) return void this.confirm();
      this.update(meta);
      if (this.error) throw this.error;
      return "drop";
    };
    return { guards: [keyUnchanged(META_KEY, revision)], writes: [], settle };
  }

  /** Calls `act` unless the layout is newer. Reads the layout first if the last check is stale. */
  checked<T>(act: () => Promise<T>): Promise<T> {
    if (this.error) return Promise.reject(this.error);
    return this.isStale ? this.refresh().then(() => this.checked(act)) : act();
  }

  /**
   * Wraps the inbox, through which calls inside a user's PostgreSQL transaction write to the store.
   * The wrapper refuses these writes once the layout is newer. If the last check is stale, it reads
   * `meta` within that transaction.
   */
  checking(inbox: StoreInbox): StoreInbox {
    return {
      requests: inbox.requests,
      read: (tx, keys) => inbox.read(tx, keys),
      pending: (key, tx) => inbox.pending(key, tx),
      put: async (tx, deposits) => {
        if (this.isStale) await this.refreshIn(inbox, tx);
        if (this.error) throw this.error;
        return inbox.put(tx, deposits);
      },
    };
  }

  /** Records that `meta` is unchanged. */
  confirm(): void {
    this.#checkedAt = this.#runtime.clock.monotonic();
  }

  /**
   * Takes `meta` as it was just read, and sets `error` if its layout is too new. A missing record
   * is ignored, and a damaged one is only reported.
   */
  update(entry: Pick<Entry, "value" | "modRevision"> | undefined): void {
    if (this.error) return;
    this.revision = entry?.modRevision ?? 0;
    this.confirm();
    if (!entry) return;
    try {
      const meta = readMeta(entry);
      noteLayout(this.#store, meta);
      this.mayHaveCodec = mayHaveCodec(meta);
      this.writesIndex = meta.schema >= INDEX_LAYOUT;
    } catch (error) {
      if (error instanceof SchemaVersionError) this.#fail(error);
      else publish("etask:record:malformed", { key: META_KEY, reason: messageOf(error) });
    }
  }

  /** Calls `listener` once the layout is newer. Watches until the returned function is called. */
  onNewer(listener: () => void): () => void {
    this.#listeners.add(listener);
    if (this.error) listener();
    else if (this.#listeners.size === 1) this.#watch();
    return () => {
      this.#listeners.delete(listener);
      if (this.#listeners.size > 0) return;
      this.#watching?.abort();
      // The stack trace of the abort's reason would keep the last listener in memory.
      this.#watching = undefined;
    };
  }

  /** Watches `meta`, and also polls it. `runLoop` restarts either loop after an error. */
  #watch(): void {
    this.#watching = new AbortController();
    const { signal } = this.#watching;
    const sink: FollowerSink = {
      reset: ([entry]) => this.update(entry),
      apply: ({ events }) => {
        for (const event of events) this.update(event.type === "put" ? event.entry : undefined);
      },
    };
    void runLoop("layout", this.#runtime, signal, () =>
      follow(this.#store, keyRange(META_KEY), sink, signal),
    );
    void runLoop("layout", this.#runtime, signal, async () => {
      for (;;) {
        await pause(this.#runtime, POLL_MS, signal);
        if (signal.aborted) return;
        await this.refresh();
      }
    });
  }

  #fail(error: SchemaVersionError): void {
    this.error = error;
    if (error instanceof StoreMovedError) publish("etask:store:moved", { to: error.to });
    else publish("etask:store:newer-layout", { error });
    for (const listener of this.#listeners) listener();
  }
}
