/**
 * *Extras* are guards and writes that a caller adds to the commit of an operation, so that both
 * apply atomically. For example, a stored request to enqueue a task is deleted by the same commit
 * that enqueues the task.
 *
 * The operation builds its parts as usual, and commits them with {@link commitWith}. That appends
 * the extras to each part, tells the owner of the extras the outcome, and returns the results to
 * the operation as if there had been no extras.
 */
import { PART_OPS_MAX } from "./limits.ts";
import type { Guard, Part, Write } from "./part.ts";
import type { Entry, PartResult, Store } from "./store.ts";

/** What became of a commit with extras. */
export interface ExtrasOutcome {
  /** Whether any of its parts was applied. */
  readonly applied: boolean;
  /** If none was: the entries at the keys of the extra guards. */
  readonly found: readonly (Entry | undefined)[];
  /** False if the extra writes did not fit into the part. They are left to the caller then. */
  readonly didFit: boolean;
}

/** An operation that takes extras must keep its part small enough for their guards. */
export interface Extras {
  readonly guards: readonly Guard[];
  /** Allowed only if the commit has a single part, because a commit may write a key only once. */
  readonly writes: readonly Write[];
  /**
   * Called with the outcome of the commit. Returning `"drop"` sends the commit again without these
   * extras; a promise delays that. Throwing or rejecting ends the operation with that error.
   */
  settle(outcome: ExtrasOutcome): "drop" | Promise<"drop"> | undefined;
}

/** The extras for the part in which an operation takes effect on the task `id`. */
export type ExtrasFor = (id: string) => Extras | undefined;

/** Makes one set of two. Neither may answer `"drop"`. */
export function joinExtras(first: Extras | undefined, second: Extras): Extras {
  if (!first) return second;
  const count = first.guards.length;
  return {
    guards: [...first.guards, ...second.guards],
    writes: [...first.writes, ...second.writes],
    settle: (outcome) => {
      first.settle({ ...outcome, found: outcome.found.slice(0, count) });
      second.settle({ ...outcome, found: outcome.found.slice(count) });
    },
  };
}

/**
 * Commits parts with up to two sets of extras, and returns the results of the parts alone.
 *
 * `resolving-store.ts` lets a caller continue a commit whose outcome stayed unknown by passing the
 * same part objects again. That does not work here, because each call builds new parts.
 */
export function commitWith(
  store: Store,
  parts: readonly Part[],
  extras?: Extras,
  more?: Extras,
): Promise<PartResult[]> {
  if (extras) return commitExtended(store, parts, extras, more);
  return more ? commitExtended(store, parts, more) : store.commit(parts);
}

async function commitExtended(
  store: Store,
  parts: readonly Part[],
  { guards, writes, settle }: Extras,
  more?: Extras,
): Promise<PartResult[]> {
  const didFit = parts.every((part) => part.writes.length + writes.length <= PART_OPS_MAX);
  const keys = guards.map(({ key }) => key);
  const extended = parts.map((part) => ({
    ...part,
    guards: [...part.guards, ...guards],
    ...(didFit && { writes: [...part.writes, ...writes] }),
    ...(keys.length > 0 && { otherwise: [...(part.otherwise ?? []), ...keys] }),
  }));
  const results = await commitWith(store, extended, more);
  // A failed part returns the entries at its `otherwise` keys: first its own, then those of the
  // extra guards.
  const ownReads = (index: number) => parts[index]?.otherwise?.length ?? 0;
  const applied = results.some((result) => result.applied);
  const found = results[0]?.reads.slice(ownReads(0)) ?? [];
  const verdict = settle({ applied, found, didFit });
  if (verdict instanceof Promise) await verdict;
  if (verdict) return commitWith(store, parts, more);
  return results.map((result, at) => ({ ...result, reads: result.reads.slice(0, ownReads(at)) }));
}
