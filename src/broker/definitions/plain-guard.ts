/**
 * Keeps a process without a codec from storing a plain payload for a task type whose workers
 * encrypt. Workers publish that with each definition. A process with any codec has no guard, not
 * even with `decodeOnly`, so that a codec can be turned on and off during deploys.
 *
 * While the store's `meta` shows that no app has had a codec, no definition is read. A single
 * enqueue notices a change of `meta` through the layout check of its own commit. Other calls read
 * `meta` again once the last check is stale.
 */

import { within } from "../../base/async/within.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { Clock } from "../../base/time/clock.ts";
import { kindsIn } from "../../base/values/canvas-names.ts";
import type { Extras } from "../../store/extras.ts";
import { type StoreInbox, unwritten } from "../../store/inbox.ts";
import type { Store } from "../../store/store.ts";
import { DecodeFailedError } from "../../task/codec/codec.ts";
import { PublishedDefinitions } from "../../task/enqueue/published-definition.ts";
import type { LayoutMonitor } from "../../task/processes/layout-monitor.ts";
import type { SpecRecord } from "../../task/records/records.ts";

/** How long a single enqueue relies on `meta`. Checking it costs such a call no round trip. */
const META_VALID_MS = 1_000;
/** How long a call waits for `meta`. If the store is away, the call's own write reports that. */
const META_WAIT_MS = 1_000;

/** A call that stores an input for a new task or a schedule. */
export interface PlainCall {
  readonly name: string;
  readonly input?: unknown;
  /** The signal of `signalOrStart`. */
  readonly signal?: unknown;
  readonly allowPlain?: boolean | undefined;
}

/** A user's SQL transaction. Its calls must not wait for another connection, so they read in it. */
export interface OpenTransaction {
  readonly inbox: StoreInbox;
  readonly tx: unknown;
}

/** What a call adds to the commit that creates its task. */
interface CallExtras {
  readonly layoutCheck: () => Extras | undefined;
}

/** The guard of one app that has no codec. */
export class PlainGuard {
  readonly #clock: Clock;
  readonly #layout: LayoutMonitor;
  readonly #definitions: PublishedDefinitions;
  /** The read of `meta` that is under way. Calls share it, and so keep their order. */
  #refreshing: Promise<void> | undefined;

  constructor(store: Store, clock: Clock, layout: LayoutMonitor) {
    this.#clock = clock;
    this.#layout = layout;
    this.#definitions = new PublishedDefinitions(store, clock);
  }

  /**
   * Checks a call by what is known of `meta`; `undefined` if there is nothing to wait for. Its
   * commit must use {@link extrasFor}.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) if the workers encrypt.
   */
  check(call: PlainCall): Promise<void> | undefined {
    return this.#layout.mayHaveCodec ? this.#requireCalls([call]) : undefined;
  }

  /**
   * Once `meta` may have changed: a layout check that checks the call again if it has. Until then
   * `undefined`, so that most calls allocate nothing.
   */
  extrasFor(call: PlainCall): CallExtras | undefined {
    const isDue = !this.#layout.mayHaveCodec && this.#layout.isOlderThan(META_VALID_MS);
    return isDue ? this.#checkingAgain(call) : undefined;
  }

  #checkingAgain(call: PlainCall): CallExtras {
    return { layoutCheck: () => this.#layoutCheck(call) };
  }

  #layoutCheck(call: PlainCall): Extras | undefined {
    const extras = this.#layout.extras(META_VALID_MS);
    if (!extras) return undefined;
    const settle: Extras["settle"] = (outcome) => {
      const verdict = extras.settle(outcome);
      return verdict && (this.check(call)?.then(() => verdict) ?? verdict);
    };
    return { ...extras, settle };
  }

  /** Like {@link check}, for calls whose commits do not use {@link extrasFor}. */
  checkAll(calls: readonly PlainCall[], open?: OpenTransaction): Promise<void> | undefined {
    return this.#ifCodec(open, () => this.#requireCalls(calls, open));
  }

  /**
   * Checks that a task that was stored in plain text may get more data. `action` is for the error.
   *
   * @throws DecodeFailedError (`DECODE_FAILED`) if its workers encrypt, as for an encrypted task.
   */
  checkChange(
    task: Pick<SpecRecord, "name" | "input">,
    action: string,
    open?: OpenTransaction,
  ): Promise<void> | undefined {
    return this.#ifCodec(open, async () => {
      const name = await this.#firstEncrypted([task], open);
      if (name === undefined) return;
      throw new DecodeFailedError(
        `The workers of ${name} encrypt, and this process has no codec, so it cannot ${action}. ` +
          "Pass their codec to createApp; give a command --app FILE. Nothing was changed.",
      );
    });
  }

  /** Calls `check` unless `meta` rules out a codec. */
  #ifCodec(open: OpenTransaction | undefined, check: () => Promise<void>) {
    const layout = this.#layout;
    if (layout.mayHaveCodec) return check();
    if (!layout.isStale || layout.isWatched) return undefined;
    if (!open) this.#refreshing ??= this.#refresh();
    const refreshed = open ? layout.refreshIn(open.inbox, open.tx) : this.#refreshing;
    return refreshed?.then(() => (layout.mayHaveCodec ? check() : undefined));
  }

  async #refresh(): Promise<void> {
    const read = this.#layout.refresh().catch(() => {});
    await within(read, { ms: META_WAIT_MS, clock: this.#clock });
    this.#refreshing = undefined;
  }

  async #requireCalls(calls: readonly PlainCall[], open?: OpenTransaction): Promise<void> {
    const unmeant = calls.filter(
      ({ input, signal, allowPlain }) =>
        !allowPlain && (input !== undefined || signal !== undefined),
    );
    const name = await this.#firstEncrypted(unmeant, open);
    if (name === undefined) return;
    throw new InvalidOptionsError(
      `The workers of ${name} encrypt, and this process has no codec, so the input was not ` +
        "stored. Pass their codec to createApp; give a command --app FILE. To store the input in " +
        "plain text, set allowPlain.",
    );
  }

  /** The first task type in these calls whose workers encrypt. */
  async #firstEncrypted(calls: readonly PlainCall[], open: OpenTransaction | undefined) {
    for (const kind of new Set(calls.flatMap(({ name, input }) => kindsIn(name, input)))) {
      if ((await this.#find(kind, open))?.codec) return kind;
    }
    return undefined;
  }

  #find(kind: string, open: OpenTransaction | undefined) {
    if (!open) return this.#definitions.find(kind);
    const get = async (key: string) => (await open.inbox.read(open.tx, [key])).map(unwritten)[0];
    return this.#definitions.findIn({ get }, kind);
  }
}
