/**
 * The size limits of the stores, and the validation of a commit against them. Every driver calls
 * {@link checkCommit} before it writes.
 *
 * A part's *reads* are the keys that it returns if a guard fails (`otherwise`). Its *witness* is
 * one of its written keys, which a retry reads to find out whether the first try was applied.
 */
import type { Part, Write } from "./part.ts";
import { type CommitExcess, InvalidCommitError } from "./store-errors.ts";

/** Longest key. etcd has no limit; LMDB's page size sets one. */
export const KEY_BYTES_MAX = 1_024;

/** Longest namespace on etcd, the prefix of every key there. */
export const NAMESPACE_LENGTH_MAX = 128;

/** Largest value on etcd: a payload of 1 MiB with its envelope. */
export const VALUE_BYTES_MAX = 1_200_000;

/**
 * Most parts of one commit on etcd. There, a commit may be a transaction that nests one transaction
 * for each part. The outer and the nested one share `--max-txn-ops` (default 128), so 96 parts
 * leave 32 operations for each part.
 */
export const COMMIT_PARTS_MAX = 96;

/** Most guards, most writes, and most reads (including the witness) of one part. */
export const PART_OPS_MAX = 32;

/** {@link PART_OPS_MAX} for a part with `isMerged`. */
export const MERGED_OPS_MAX = 2_048;

/** Largest commit on etcd, by {@link partBytes}; below its `--max-request-bytes` of 1.5 MiB. */
export const COMMIT_BYTES_MAX = 1_310_720;

/** The limits in which stores differ. Each is at least etcd's, which is also its default. */
export interface StoreLimits {
  /** Largest value, in bytes. */
  readonly valueBytesMax?: number | undefined;
  /** Largest commit: its keys and values, and 32 bytes for each guard, write and read. */
  readonly commitBytesMax?: number | undefined;
  /** Most parts of one commit. Bulk calls and busy workers fill their commits up to this. */
  readonly commitPartsMax?: number | undefined;
}

/** All limits of a store. */
export type AllLimits = { readonly [Name in keyof StoreLimits]-?: number };

/** The limits of etcd, and of a store that states none. */
export const ETCD_LIMITS: AllLimits = {
  valueBytesMax: VALUE_BYTES_MAX,
  commitBytesMax: COMMIT_BYTES_MAX,
  commitPartsMax: COMMIT_PARTS_MAX,
};

/**
 * The limits of the embedded and memory stores. A value holds a payload of 8 MiB and a signal, both
 * in base64. A commit holds two values, because `signalOrStart` stores its input twice.
 */
export const LARGE_LIMITS: AllLimits = {
  valueBytesMax: 13 * 1_048_576,
  commitBytesMax: 26 * 1_048_576,
  commitPartsMax: COMMIT_PARTS_MAX,
};

/**
 * On PostgreSQL a commit itself costs as much as 30 parts. Beyond 512 parts that overhead no longer
 * matters, and other writers would only wait longer for the lock.
 */
export const POSTGRES_LIMITS: AllLimits = { ...LARGE_LIMITS, commitPartsMax: 512 };

/** The limits that a store states, and etcd's for the others. */
export function limitsOf({ limits }: { readonly limits?: StoreLimits | undefined }): AllLimits {
  return {
    valueBytesMax: limits?.valueBytesMax ?? VALUE_BYTES_MAX,
    commitBytesMax: limits?.commitBytesMax ?? COMMIT_BYTES_MAX,
    commitPartsMax: limits?.commitPartsMax ?? COMMIT_PARTS_MAX,
  };
}

/**
 * A page takes no further entry after this many bytes of values. One read still returns a whole
 * task: only its spec and its state can be large, and the state is its last key.
 */
export const PAGE_BYTES = 16_777_216;

/**
 * Largest size up to which independent parts are combined into one commit. It is well below the
 * limit of a commit, because proxies accept 1 MiB by default, small parts should not wait for the
 * transfer of many large ones, and store wrappers may still add a prefix to the keys.
 */
export const TOGETHER_BYTES_MAX: number = COMMIT_BYTES_MAX / 2;

/** Most entries of one page. */
export const RANGE_LIMIT_MAX = 1_000;

/** Shortest lease. etcd raises it to 1.5 election timeouts, by default 2 s. */
export const LEASE_TTL_MS_MIN = 1_000;

/** Longest lease. */
export const LEASE_TTL_MS_MAX = 3_600_000;

/** The overhead that is counted for each guard, write and read. */
const OP_BYTES = 32;
const NO_KEYS: readonly string[] = [];
const KEY_PATTERN = /^[\x20-\x7e]+$/;

/**
 * Size of a part for `commitBytesMax`: keys, values and 32 bytes per operation. A witness
 * counts as a read, so that a part that fits also fits when it has to be sent again.
 */
export function partBytes(part: Part): number {
  let bytes = part.witness === undefined ? 0 : OP_BYTES + part.witness.length;
  for (const guard of part.guards) bytes += OP_BYTES + guard.key.length;
  for (const key of part.otherwise ?? NO_KEYS) bytes += OP_BYTES + key.length;
  for (const write of part.writes) {
    bytes += OP_BYTES + write.key.length + (write.op === "put" ? write.value.byteLength : 0);
  }
  return bytes;
}

/** @throws InvalidCommitError (`INVALID_COMMIT`) unless `key` can be written. */
export function checkKey(key: string): void {
  if (!isKey(key)) {
    const shown = JSON.stringify(key.length > 80 ? `${key.slice(0, 77)}...` : key);
    throw new InvalidCommitError(
      `A key must have 1 to ${KEY_BYTES_MAX} characters of printable ASCII; got ${key.length} ` +
        `characters: ${shown}.`,
    );
  }
}

/** Commits that were assembled from checked parts, so that the hot path checks each part once. */
const checkedCommits = new WeakSet<readonly Part[]>();

/** Marks `parts` as checked: the caller has checked each part and their total. */
export function markChecked(parts: readonly Part[]): void {
  checkedCommits.add(parts);
}

function checkKeys({ guards, writes, otherwise = NO_KEYS }: Part): void {
  for (const { key } of guards) checkKey(key);
  for (const key of otherwise) checkKey(key);
  for (const { key } of writes) checkKey(key);
}

/**
 * Checks all requirements of `Store.commit` for its argument.
 *
 * @throws InvalidCommitError (`INVALID_COMMIT`) naming the rule that is broken.
 */
export function checkCommit(parts: readonly Part[], limits: AllLimits = ETCD_LIMITS): void {
  if (!checkedCommits.has(parts)) checkedBytes(parts, limits);
}

/**
 * Checks a commit like {@link checkCommit}, and returns its size by {@link partBytes}.
 *
 * @throws InvalidCommitError (`INVALID_COMMIT`) naming the rule that is broken.
 */
export function checkedBytes(parts: readonly Part[], limits: AllLimits): number {
  if (parts.length === 0) throw new InvalidCommitError("A commit needs at least one part.");
  if (parts.length > limits.commitPartsMax) {
    throw new InvalidCommitError(
      `A commit can have at most ${limits.commitPartsMax} parts; got ${parts.length}.`,
    );
  }
  let bytes = 0;
  for (const part of parts) {
    checkPart(part, limits);
    bytes += partBytes(part);
  }
  if (bytes > limits.commitBytesMax) {
    const bytesMax = limits.commitBytesMax;
    const message = `A commit can have at most ${bytesMax} bytes; got ${bytes}.`;
    const values = valuesIn(parts.flatMap(({ writes }) => writes));
    throw tooLarge(message, { of: "commit", bytes, bytesMax, values });
  }
  checkDisjoint(parts);
  return bytes;
}

function checkPart(part: Part, { valueBytesMax }: AllLimits): void {
  const { guards, writes, otherwise = NO_KEYS, witness } = part;
  const witnessReads = witness === undefined || otherwise.includes(witness) ? 0 : 1;
  const reads = otherwise.length + witnessReads;
  const most = part.isMerged ? MERGED_OPS_MAX : PART_OPS_MAX;
  if (guards.length > most || writes.length > most || reads > most) {
    const counts = `${guards.length}, ${writes.length}, ${reads}`;
    throw new InvalidCommitError(
      `A part can have at most ${most} guards, writes and reads each; got ${counts}.`,
    );
  }
  if (writes.length === 0) throw new InvalidCommitError("A part needs at least one write.");
  checkKeys(part);
  for (const write of writes) {
    if (write.op === "put" && write.value.byteLength > valueBytesMax) {
      const bytes = write.value.byteLength;
      const message = `A value can have at most ${valueBytesMax} bytes; ${write.key} has ${bytes}.`;
      const values = valuesIn([write]);
      throw tooLarge(message, { of: "record", bytes, bytesMax: valueBytesMax, values });
    }
  }
  if (witness !== undefined && !putsKey(writes, witness)) {
    throw new InvalidCommitError(`The witness ${witness} is not a key that its part puts.`);
  }
}

function tooLarge(message: string, excess: CommitExcess): InvalidCommitError {
  return Object.assign(new InvalidCommitError(message), { excess });
}

function valuesIn(writes: readonly Write[]): CommitExcess["values"] {
  return writes.flatMap((write) =>
    write.op === "put" ? { key: write.key, bytes: write.value.byteLength } : [],
  );
}

function putsKey(writes: readonly Write[], key: string): boolean {
  for (const write of writes) if (write.key === key) return write.op === "put";
  return false;
}

/** A part may write a key only once, and no other part may name a key that it writes. */
function checkDisjoint(parts: readonly Part[]): void {
  const [only] = parts;
  if (only && parts.length === 1) {
    checkWrittenOnce(only);
    return;
  }
  const writer = new Map<string, Part>();
  for (const part of parts) {
    for (const { key } of part.writes) {
      if (writer.has(key)) throw writtenTwice(key);
      writer.set(key, part);
    }
  }
  const checkRead = (part: Part, key: string) => {
    const other = writer.get(key);
    if (other === undefined || other === part) return;
    throw new InvalidCommitError(
      `The key ${key} is written by one part and read by another in the same commit.`,
    );
  };
  for (const part of parts) {
    for (const { key } of part.guards) checkRead(part, key);
    if (part.otherwise) for (const key of part.otherwise) checkRead(part, key);
  }
}

function checkWrittenOnce({ writes }: Part): void {
  for (let index = 1; index < writes.length; index += 1) {
    const key = writes[index]?.key as string;
    for (let before = 0; before < index; before += 1) {
      if (writes[before]?.key === key) throw writtenTwice(key);
    }
  }
}

function writtenTwice(key: string): InvalidCommitError {
  return new InvalidCommitError(`The key ${key} is written twice in one commit.`);
}

/** Whether `key` is a valid key. */
export function isKey(key: unknown): boolean {
  return typeof key === "string" && key.length <= KEY_BYTES_MAX && KEY_PATTERN.test(key);
}
