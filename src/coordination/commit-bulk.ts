/**
 * Enqueues many tasks in chunks that each fill a commit, with a few chunks in flight at once.
 *
 * Every task has its id and position in the queue before the first chunk is sent, so the order of
 * commits does not matter and any chunk may be sent again: a task that already exists with exactly
 * the intended bytes counts as created. When a chunk fails, no new one is started and those in
 * flight are awaited; the error then lists what is known of each task, and its `resume()` sends the
 * missing ones under the same ids. If the process dies, the chunks that landed remain.
 */

import { commitWith, type Extras } from "../store/extras.ts";
import { limitsOf, partBytes, TOGETHER_BYTES_MAX } from "../store/limits.ts";
import type { Part } from "../store/part.ts";
import type { PartResult, Store } from "../store/store.ts";
import { InvalidCommitError, StoreError } from "../store/store-errors.ts";

const CHUNKS_IN_FLIGHT = 4;

/** The result of one part, or why there is none. */
export type BulkOutcome =
  | { readonly kind: "done"; readonly result: PartResult }
  | { readonly kind: "missing"; readonly applied: "no" | "unknown" };

/** The outcomes in the order of the parts, and the first error, if any. */
export interface BulkReport {
  readonly outcomes: readonly BulkOutcome[];
  readonly error: unknown;
}

/**
 * Commits any number of parts, in no particular order. Never rejects because of the store.
 *
 * Parts may name the same keys, as those for two index entries of one task do, or the ends of two
 * steps of one parent. Their guards then decide between them. `extras` is asked for each commit.
 */
export async function commitBulk(
  store: Store,
  parts: readonly Part[],
  extras?: () => Extras | undefined,
): Promise<BulkReport> {
  const outcomes: BulkOutcome[] = parts.map(() => ({ kind: "missing", applied: "no" }));
  const chunks = chunksOf(parts, limitsOf(store).commitPartsMax);
  let failure: { error: unknown } | undefined;
  const send = async (from: number, to: number): Promise<void> => {
    try {
      const results = await commitWith(store, parts.slice(from, to), extras?.());
      for (const [index, result] of results.entries()) {
        outcomes[from + index] = { kind: "done", result };
      }
    } catch (error) {
      // Parts seldom share a key, so that is left to the store to notice, before it sends anything.
      if (error instanceof InvalidCommitError && !error.cause && to - from > 1) {
        const each = Array.from({ length: to - from }, (_, at) => send(from + at, from + at + 1));
        await Promise.all(each);
        return;
      }
      failure ??= { error };
      const applied = error instanceof StoreError ? error.applied : "unknown";
      outcomes.fill({ kind: "missing", applied }, from, to);
    }
  };
  const loop = async () => {
    for (let chunk = chunks.next(); !failure && !chunk.done; chunk = chunks.next()) {
      await send(chunk.value.from, chunk.value.to);
    }
  };
  await Promise.all(Array.from({ length: CHUNKS_IN_FLIGHT }, loop));
  return { outcomes, error: failure?.error };
}

/** Splits the list into runs that each fit into one commit. */
function* chunksOf(
  parts: readonly Part[],
  partsMax: number,
): Generator<{ from: number; to: number }, void> {
  let from = 0;
  let bytes = 0;
  for (const [index, part] of parts.entries()) {
    const size = partBytes(part);
    if (index > from && (index - from >= partsMax || bytes + size > TOGETHER_BYTES_MAX)) {
      yield { from, to: index };
      from = index;
      bytes = 0;
    }
    bytes += size;
  }
  if (from < parts.length) yield { from, to: parts.length };
}

/** Like {@link commitBulk}, but throws the first error. Returns which parts were applied. */
export async function commitEach(store: Store, parts: readonly Part[]): Promise<boolean[]> {
  const { outcomes, error } = await commitBulk(store, parts);
  if (error !== undefined) throw error;
  return outcomes.map((outcome) => outcome.kind === "done" && outcome.result.applied);
}
