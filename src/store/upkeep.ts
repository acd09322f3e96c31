import type { Entry, Revision } from "./entry.ts";

/**
 * Maintenance that a store leaves to its clients. A store without it trims its history by itself
 * and has no quota other than the disk.
 *
 * It concerns the whole store, including keys outside of the namespace.
 */
export interface StoreUpkeep {
  /**
   * Compacts the history below `revision`: reads and watches from before it throw `HISTORY_LOST`.
   * Does nothing if that was done before.
   */
  compact(revision: Revision): Promise<void>;

  /** How full the store is; `undefined` if it has no quota. Unless `fresh`, it may be 10 s old. */
  usage(options?: { readonly fresh?: boolean | undefined }): Promise<StoreUsage | undefined>;

  /** @internal It never has a quota, so workers need not ask for its usage. */
  readonly isUnlimited?: boolean;

  /** @internal Whether the user may compact; changes nothing. Absent if every writer may. */
  mayCompact?(): Promise<boolean>;

  /** @internal Present if the store is a namespace among keys that share its history and quota. */
  readonly sharing?: StoreSharing | undefined;

  /** @internal Whether the server refuses all writes, as a replica does. */
  isReadOnly?(): Promise<boolean>;

  /** @internal PostgreSQL: rejects if the schema's functions were made under another name. */
  requireOwnName?(): Promise<void>;

  // A transactional step writes a row of `etask_transactions.steps` in the user's transaction, as
  // proof that it ran. The next two methods are for a PostgreSQL store beside that table.

  /**
   * @internal Runs an UPDATE of `etask_transactions.steps` if the store's database has that table.
   * Returns the tasks of the changed rows. Does nothing if another schema may have the same value
   * at `identityKey`, as a copy of this store has: the tasks of the copy may still need the rows.
   */
  updateSteps?(update: string, identityKey: string): Promise<string[]>;

  /**
   * @internal Notes that a transactional step has committed its row of `etask_transactions.steps`
   * on the server at `location`, so that the next check for lost writes (`epochs.ts`) looks for the
   * row. Returns false if the store has moved to another server since: then the row may be lost.
   * `onDoubt` is called if the store later moves to a server that has all its revisions, but where
   * it cannot look for the row.
   */
  sawStepRow?(location: string, id: string, onDoubt?: () => void): boolean;
}

/** @internal Whether keys exist outside of a namespace; `hidden` if the user may not look. */
export type OtherKeys = "none" | "some" | "hidden";

/** @internal What a namespace can learn about the rest of its etcd. */
export interface StoreSharing {
  /** How the namespace's keys begin, with the final slash. */
  readonly prefix: string;

  otherKeys(): Promise<OtherKeys>;

  /** Reads a key by its whole name; `undefined` also if the user may not. */
  getOutside(key: string): Promise<Entry | undefined>;

  /**
   * The size of the namespace's keys and values, without their history. It may be a minute old. It
   * is `undefined` if it is too large to be read, or cannot be read.
   */
  ownBytes(): Promise<number | undefined>;
}

/** How full a store is; with several servers, the one nearest to its quota. */
export interface StoreUsage {
  /** Size of records and history. Shrinks after deletions and a compaction. */
  readonly usedBytes: number;
  /** Size of the file. Its free space is reused, so the file may never shrink. */
  readonly fileBytes: number;
  /** The size at which writes are refused. */
  readonly quotaBytes: number;
}

/** The used share of the quota, from 0 on. */
export function usedShare({ usedBytes, quotaBytes }: StoreUsage): number {
  return usedBytes / quotaBytes;
}
