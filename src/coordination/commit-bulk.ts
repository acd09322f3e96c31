/**
 * Commits more transactions than fit into one request, for example to enqueue many tasks.
 *
 * The transactions (parts) are split into chunks that each fill one commit, and a few chunks are in
 * flight at once. When a chunk fails, no new one is started, those in flight are awaited, and the
 * report says what is known of each part. If the process dies, the chunks that were committed
 * remain.
 *
 * A bulk enqueue can work this way because every task has its id and its position in the queue
 * before the first chunk is sent. So the order of commits does not matter, and any chunk may be
 * sent again: a task that already exists with exactly the intended bytes counts as created. After a
 * failure, the enqueue's error has a `resume()` that sends the missing tasks under the same ids.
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
 * Commits any number of parts, in no particular order. Errors of the store are returned in the
 * report, and never thrown.
 *
 * Several parts may name the same key, for example when two steps of one workflow end. They are
 * then committed separately, and their guards decide which apply. `extras` is called once for each
 * commit, and its result is passed to the store with that commit.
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
      // The store rejects a commit whose parts share a key, before it sends anything. That is rare,
      // so we do not check in advance, and now send each part alone.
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
  // Several of these loops run concurrently, and take their chunks from the same iterator.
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
