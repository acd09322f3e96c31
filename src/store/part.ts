import type { Entry, LeaseId, Revision } from "./entry.ts";

/**
 * One conditional transaction: if all `guards` hold, all `writes` are applied atomically.
 * `Store.commit` takes a list of parts, each of which succeeds or fails by itself. For example,
 * `{ guards: [keyAbsent("a")], writes: [put("a", value)] }` creates a key unless it exists.
 *
 * A part is plain, immutable data and holds no connection. So code can build one and leave the
 * commit to its caller, and tests can compare and log it.
 */
export interface Part {
  /** Unless all hold, none of `writes` is made. Judged on the state before the commit. */
  readonly guards: readonly Guard[];
  /** A key may appear only once. */
  readonly writes: readonly Write[];
  /** Keys to read if the guards do not hold, as of the same revision. */
  readonly otherwise?: readonly string[];
  /**
   * A key that shows whether this part was applied, in case the store's answer is lost. It must be
   * a key that the part puts, with a value that is unique because it contains a nonce.
   *
   * After a lost answer the part is sent again. If the first try was applied, the guards usually
   * fail now. But if the witness key has exactly this part's value, the result is still "applied".
   *
   * Without a witness, such a part is reported as not applied. So leave it out only where that is
   * harmless (deletions), never where somebody acts on the answer.
   */
  readonly witness?: string;
  /**
   * The part combines the work of many commits, and may have up to `MERGED_OPS_MAX` guards and
   * writes. Only for a store with `inbox.requests` (PostgreSQL), because etcd would refuse it.
   *
   * @internal
   */
  readonly isMerged?: true;
}

/** A condition on one key. No entry has revision 0, so a guard with revision 0 never holds. */
export type Guard<Key = string> =
  | { readonly key: Key; readonly is: "absent" }
  | { readonly key: Key; readonly is: "present" }
  | { readonly key: Key; readonly is: "unchanged"; readonly modRevision: Revision }
  | { readonly key: Key; readonly is: "created"; readonly createRevision: Revision };

/** A change of one key. */
export type Write<Key = string> =
  | {
      readonly op: "put";
      readonly key: Key;
      readonly value: Uint8Array;
      readonly lease?: LeaseId;
    }
  | { readonly op: "delete"; readonly key: Key };

/** Holds when the key does not exist. */
export function keyAbsent(key: string): Guard {
  return { key, is: "absent" };
}

/** Holds when the key exists, whatever its value. */
export function keyPresent(key: string): Guard {
  return { key, is: "present" };
}

/** Holds when the key was last written at `modRevision`; 0 means that it does not exist. */
export function keyUnchanged(key: string, modRevision: Revision): Guard {
  return modRevision === 0 ? keyAbsent(key) : { key, is: "unchanged", modRevision };
}

/** Holds while the key has existed without interruption since `createRevision`. */
export function keyCreatedAt(key: string, createRevision: Revision): Guard {
  return { key, is: "created", createRevision };
}

/** The revision that a guard names, if any. */
export function guardRevision(guard: Guard): Revision | undefined {
  if (guard.is === "unchanged") return guard.modRevision;
  return guard.is === "created" ? guard.createRevision : undefined;
}

/** Whether two guards on one key have the same condition. */
export function isSameGuard(one: Guard, other: Guard | undefined): boolean {
  return one === other || (one.is === other?.is && guardRevision(one) === guardRevision(other));
}

/** A write that sets `key`; with a lease, the key is deleted when the lease ends. */
export function put(key: string, value: Uint8Array, lease?: LeaseId): Write {
  return lease === undefined ? { op: "put", key, value } : { op: "put", key, value, lease };
}

/** A write that deletes `key`; if the key is absent, it changes nothing. */
export function del(key: string): Write {
  return { op: "delete", key };
}

/** The last write of each key, because a part may have only one. */
export function lastWrites(writes: readonly Write[]): Write[] {
  return [...new Map(writes.map((write) => [write.key, write])).values()];
}

/** Whether `guard` holds for the current entry at its key. */
export function guardHolds(
  guard: Guard<unknown>,
  entry: Pick<Entry, "createRevision" | "modRevision"> | undefined,
): boolean {
  switch (guard.is) {
    case "absent":
      return entry === undefined;
    case "present":
      return entry !== undefined;
    case "unchanged":
      return entry?.modRevision === guard.modRevision;
    case "created":
      return entry?.createRevision === guard.createRevision;
  }
}

/** The property in which {@link standInFor} stores the original. */
const ORIGINAL: unique symbol = Symbol("original");

/**
 * A copy of `part` with other writes, for a store wrapper. The store's client remembers a part by
 * its identity, such as one whose answer was lost, and takes the copy for the original.
 */
export function standInFor(part: Part, writes: readonly Write[]): Part {
  return { ...part, writes, [ORIGINAL]: part } as Part;
}

/** The part that the caller has committed, if this one is from {@link standInFor}. */
export function originalOf(part: Part): Part {
  return (part as { readonly [ORIGINAL]?: Part })[ORIGINAL] ?? part;
}
