/** A position in the store's total order of changes. A safe integer; 0 is before everything. */
export type Revision = number;

/** A lease's id. Text, because etcd's ids exceed the safe integers. */
export type LeaseId = string;

/** One key with its value and history. */
export interface Entry {
  readonly key: string;
  readonly value: Uint8Array;
  /** The revision at which the key was created. It is new after a deletion. */
  readonly createRevision: Revision;
  /** The revision of the key's last write. */
  readonly modRevision: Revision;
  /** How often the key has been written since its creation, starting at 1. */
  readonly version: number;
  /** The lease that the key is attached to, if any. */
  readonly lease?: LeaseId;
}

/**
 * The entry as a cache must keep it. A value is usually a view of a whole response, or of a block
 * of Node's buffer pool (64 KiB), and would keep all of that in memory. Such a value is copied.
 */
export function withOwnValue<Kept extends Pick<Entry, "value">>(entry: Kept): Kept {
  const { value } = entry;
  const isView = value.byteLength < value.buffer.byteLength;
  return isView ? { ...entry, value: new Uint8Array(value) } : entry;
}
