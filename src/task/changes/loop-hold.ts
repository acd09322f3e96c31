/**
 * Lets a caller change a task that loops with `again()` faster than the caller can read it and
 * commit.
 *
 * Each round of the loop rewrites the task. A caller whose commits keep being refused for that
 * writes `hold/{id}#{lease}`. The worker looks for such keys between rounds, and starts the next
 * round only when they are gone. The key is on a lease, so a caller that dies holds the loop only
 * until that expires.
 */
import { untilGone } from "../../coordination/follower.ts";
import { put } from "../../store/part.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import type { LeaseId, Store } from "../../store/store.ts";
import { PREFIX } from "../keys/families.ts";
import type { SpecRecord } from "../records/records.ts";

const LEASE_MS = 10_000;
const CHECK_MS = 1_000;
/** A caller asks for a hold when its commit was refused in this many different rounds. */
const REFUSALS_MAX = 4;
/** Most callers that a loop waits for at once. */
const HOLDS_MAX = 100;

function holdRange(id: string): KeyRange {
  return prefixRange(`${PREFIX.hold}${id}#`);
}

/** The hold of one caller. It writes nothing unless the caller keeps losing to a loop. */
export class LoopHold implements AsyncDisposable {
  readonly #store: Store;
  readonly #id: string;
  #round: number | undefined;
  #refusals = 0;
  #lease: LeaseId | undefined;

  constructor(store: Store, id: string) {
    this.#store = store;
    this.#id = id;
  }

  /**
   * Call this after a refused commit, with the spec that was read for it. Once commits were refused
   * in {@link REFUSALS_MAX} different rounds, it writes the key that pauses the loop.
   */
  async lost({ round }: Pick<SpecRecord, "round">): Promise<void> {
    if (round === this.#round) return;
    this.#round = round;
    this.#refusals += 1;
    if (this.#refusals !== REFUSALS_MAX) return;
    const { id: lease } = await this.#store.grant(LEASE_MS);
    this.#lease = lease;
    const key = `${holdRange(this.#id).start}${lease}`;
    await this.#store.commit([{ guards: [], writes: [put(key, new Uint8Array(), lease)] }]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // If this fails, the lease expires.
    if (this.#lease !== undefined) await this.#store.revoke(this.#lease).catch(() => {});
  }
}

/** Resolves when the callers that hold a loop now are done, or when `signal` aborts. */
export async function untilReleased(store: Store, id: string, signal: AbortSignal): Promise<void> {
  const { entries } = await store.range(holdRange(id), { limit: HOLDS_MAX });
  for (const { key } of entries) await untilGone(store, { key, checkMs: CHECK_MS }, signal);
}
