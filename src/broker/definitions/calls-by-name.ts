/**
 * A task that is enqueued by name or from SQL lacks the options of its definition. This compares
 * such calls with the definitions that workers have published, and warns of what they miss. Nothing
 * here changes a call or makes it fail: if the store does not answer, the next call is checked
 * instead.
 */

import { PendingCalls } from "../../base/async/pending-calls.ts";
import { within } from "../../base/async/within.ts";
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import type { EncodedStore } from "../../store/views.ts";
import { claimOf } from "../../task/define/claim.ts";
import {
  decodeSqlCall,
  missingIn,
  missingText,
  optionsAdvice,
  type StatedOptions,
} from "../../task/enqueue/missing-options.ts";
import { PublishedDefinitions } from "../../task/enqueue/published-definition.ts";
import { sqlCallKey } from "../../task/keys/definition-keys.ts";
import { DEFAULT_PRIORITY, DEFAULT_QUEUE } from "../../task/keys/names.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";

/** How long anybody waits for a check. */
const WAIT_MS_MAX = 1_000;
/** How often the record of a type's calls from SQL is written, and how often it is read. */
const NOTE_EVERY_MS = 20_000;

/** The checks of one app. Its sets and maps hold only types that workers have published. */
export class CallsByName {
  readonly #store: EncodedStore;
  readonly #clock: Clock;
  readonly #encodes: boolean;
  readonly #definitions: PublishedDefinitions;
  readonly #logged = new Set<string>();
  readonly #noted = new Map<string, { faultyAt: number; correctAt: number }>();
  readonly #pending = new PendingCalls();

  constructor(store: EncodedStore, clock: Clock, encodes: boolean) {
    this.#store = store;
    this.#clock = clock;
    this.#encodes = encodes;
    this.#definitions = new PublishedDefinitions(store, clock);
  }

  /** The warning for these calls, if they lack anything. Logs the first of each type. */
  warning(name: string, calls: readonly StatedOptions[]): Promise<string | undefined> {
    return this.#bounded(async () => {
      const facts = await this.#definitions.find(name);
      return facts && this.#report(name, missingIn(calls, facts, this.#encodes));
    });
  }

  /** Checks calls while they are made, so that a program that exits right after them is told. */
  async during<T>(name: string, calls: readonly StatedOptions[], made: Promise<T>): Promise<T> {
    if (this.#logged.has(name)) return made;
    const checked = this.warning(name, calls);
    const result = await made;
    // A caller in a transaction must not wait for another database connection.
    if (calls[0]?.tx === undefined) await checked;
    return result;
  }

  /**
   * Checks a task in its worker, which published its definitions at `startedAt`. A call before then
   * could not be checked, and a schedule is checked only when it is stored.
   */
  noteTaken(spec: SpecRecord, startedAt: number): void {
    const { name, queue, priority, byName = [] } = spec;
    const isBefore = (at: number) => spec.createdAt < at || spec.schedule !== undefined;
    if (this.#logged.has(name) || !isBefore(startedAt)) return;
    const call = {
      ...Object.fromEntries(byName.map((option) => [option, true])),
      ...(queue !== DEFAULT_QUEUE && { queue }),
      ...(priority !== DEFAULT_PRIORITY && { priority }),
      ...(claimOf(spec) !== undefined && { unique: true }),
    };
    void this.#bounded(async () => {
      const facts = await this.#definitions.find(name);
      if (facts && isBefore(facts.at)) this.#report(name, missingIn([call], facts, true));
    });
  }

  /** Records for the findings whether a call from SQL lacked anything. */
  noteSqlCall(name: string, call: StatedOptions): Promise<void> {
    return this.#bounded(async () => {
      const facts = await this.#definitions.find(name);
      if (!facts) return;
      const missing = missingIn([call], facts, false);
      const [key, at] = [sqlCallKey(name), this.#clock.now()];
      const { faultyAt = 0, correctAt = 0 } = this.#noted.get(name) ?? {};
      if (Math.abs(at - (missing ? faultyAt : correctAt)) < NOTE_EVERY_MS) return;
      this.#noted.set(name, missing ? { faultyAt: at, correctAt: 0 } : { faultyAt, correctAt: at });
      if (missing) {
        const record = encodeRecord({ missing: Object.keys(missing), at });
        await this.#store.commit([{ guards: [], writes: [put(key, record)] }]);
        return;
      }
      const entry = await this.#store.get(key);
      const before = entry && readOr(entry, decodeSqlCall);
      if (!before || before.corrected) return;
      const writes = [put(key, encodeRecord({ ...before, corrected: 1 }))];
      await this.#store.commit([{ guards: [keyUnchanged(key, entry.modRevision)], writes }]);
    });
  }

  /** Resolves when the checks in progress have ended; `undefined` if there are none. */
  drain(): Promise<void> | undefined {
    return this.#pending.drained();
  }

  #report(name: string, missing: ReturnType<typeof missingIn>): string | undefined {
    if (!missing) return undefined;
    const message = `${missingText(name, missing)}. ${optionsAdvice(missing)}`;
    if (this.#logged.has(name)) return message;
    this.#logged.add(name);
    publish("etask:task:options-missing", { name, missing, message });
    return message;
  }

  #bounded<T>(check: () => Promise<T>): Promise<T | undefined> {
    const checked = check().catch(() => undefined);
    return this.#pending.track(within(checked, { ms: WAIT_MS_MAX, clock: this.#clock }));
  }
}
