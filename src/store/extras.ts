/**
 * *Extras* are guards and writes that a caller adds to the commit of an operation, so that both
 * apply atomically. For example, a request is deleted by the enqueue that carries it out.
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
  /** Only for a commit of one part. */
  readonly writes: readonly Write[];
  /** May throw, which ends the operation. After `"drop"`, the commit is sent without the extras. */
  settle(outcome: ExtrasOutcome): "drop" | undefined;
}

/** The extras for the part in which an operation takes effect on the task `id`. */
export type ExtrasFor = (id: string) => Extras | undefined;

/**
 * Commits parts with extras, and returns the results that they would have by themselves.
 *
 * Each call builds new parts, so it cannot continue an earlier call whose outcome stayed unknown
 * (`resolving-store.ts`).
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
  const ownReads = (index: number) => parts[index]?.otherwise?.length ?? 0;
  const applied = results.some((result) => result.applied);
  const found = results[0]?.reads.slice(ownReads(0)) ?? [];
  if (settle({ applied, found, didFit }) === "drop") return commitWith(store, parts, more);
  return results.map((result, at) => ({ ...result, reads: result.reads.slice(0, ownReads(at)) }));
}
