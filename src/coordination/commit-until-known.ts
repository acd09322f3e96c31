/**
 * Retries a commit through an outage of the store, for writes that must not be dropped, such as
 * those of a running task.
 *
 * The retries end when the store says whether the part (a transaction) was applied. A try whose
 * response was lost may have been applied already. The store finds that out on the next try from
 * the part's `witness`, a key that the part writes.
 */
import type { Runtime } from "../base/async/loop.ts";
import { isEtaskError } from "../base/errors.ts";
import { publish } from "../base/events/events.ts";
import type { Part } from "../store/part.ts";
import type { PartResult, Revision, Store } from "../store/store.ts";
import { mayHaveLanded } from "../store/store-errors.ts";
import { untilAnswered } from "./until-answered.ts";

/** Errors that pass, or that an operator can fix. Giving up on them would lose the write. */
const TEMPORARY_CODES: readonly string[] = [
  "STORE_UNAVAILABLE",
  "STORE_FULL",
  "STORE_BUSY",
  "STORE_DENIED",
];

/**
 * Commits until the store gives a definite answer, however long it is unavailable, full or
 * overloaded, or denies access. Every try passes the same `Part` objects, so that after a lost
 * response their `witness` keys show whether they were applied.
 *
 * @throws the store's error when `signal` aborts meanwhile, and every error that time cannot
 * resolve. Once `unwanted` has aborted, also any error if no try can have been applied.
 */
export function commitUntilKnown(
  store: Pick<Store, "commit">,
  parts: readonly Part[],
  runtime: Runtime,
  signal: AbortSignal,
  unwanted?: AbortSignal,
): Promise<PartResult[]> {
  let isResent = false;
  const commit = () => (isResent ? store.commit(parts).then(asResent) : store.commit(parts));
  return untilAnswered(commit, runtime, signal, (error) => {
    isResent ||= mayHaveLanded(error);
    return isTemporary(error) && (isResent || !unwanted?.aborted);
  });
}

/** Marks results as those of a repeated commit, which a user's own store may not do itself. */
function asResent(results: readonly PartResult[]): PartResult[] {
  return results.map((result) => ({ ...result, resent: true }));
}

/**
 * Like {@link commitUntilKnown}, but calls `isWanted` before each try, and returns `undefined` if
 * the part is no longer wanted. Once a try may have been applied, `isWanted` is ignored and the
 * retries continue until the outcome is known.
 */
export function commitWhileWanted(
  store: Store,
  { part, isWanted }: { readonly part: Part; readonly isWanted: () => boolean },
  runtime: Runtime,
  signal: AbortSignal,
): Promise<PartResult | undefined> {
  let mayBeApplied = false;
  const commit = async () => {
    if (!mayBeApplied && !isWanted()) return undefined;
    try {
      return (await store.commit([part]))[0];
    } catch (error) {
      mayBeApplied ||= mayHaveLanded(error);
      throw error;
    }
  };
  return untilAnswered(commit, runtime, signal, isTemporary);
}

function isTemporary(error: unknown): boolean {
  if (!isEtaskError(error) || !TEMPORARY_CODES.includes(error.code)) return false;
  // The driver reports the store's other troubles; a missing permission needs somebody to act.
  if (error.code === "STORE_DENIED") publish("etask:loop:failed", { loop: "commit", error });
  return true;
}

/**
 * Commits a write of an attempt until the store gives a definite answer. Returns the revision, or
 * `undefined` if the store refused the write because the attempt no longer holds its task.
 */
export async function commitHeld(
  store: Store,
  part: Part,
  runtime: Runtime,
  signal: AbortSignal,
): Promise<Revision | undefined> {
  const [result] = await commitUntilKnown(store, [part], runtime, signal);
  return result?.applied ? result.revision : undefined;
}
