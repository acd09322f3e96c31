/**
 * Adds ended tasks to the sweeper's index, `expire/`.
 *
 * The part that ends a task writes an entry for it, or the task shares an entry with others that
 * end in the same commit, which saves a write for each. An entry of its own proves that the task
 * has ended, and is deleted if the task is retried. A shared entry only lists the tasks that were
 * to end at its revision. Those whose state was written at that revision did end. For a task whose
 * end was refused, or that was retried or removed since, the entry means nothing.
 *
 * This also holds if answers are lost. A late copy of a commit finds the entry, or writes it again
 * after all its tasks are gone. In both cases the ends in that commit are refused, because an
 * attempt that has lost its task never holds it again.
 */
import { keyAbsent, type Part, put, type Write } from "../../store/part.ts";
import { expireKey } from "../../task/keys/keyspace.ts";
import { type ExpireRecord, encodeRecord } from "../../task/records/records.ts";

/** The index entry of a task that ends. */
export interface Expiry {
  readonly id: string;
  /** In milliseconds since the epoch. */
  readonly expireAt: number;
  readonly record: ExpireRecord;
}

/** A part that ends an attempt. */
export interface Ending {
  readonly part: Part;
  /** The entry to write under `expire/` with it, unless the part does so itself. */
  readonly expiry?: Expiry | undefined;
}

/** The write of an entry for a single task. */
export function expiryWrite({ id, expireAt, record }: Expiry): Write {
  return put(expireKey(expireAt, id), encodeRecord(record));
}

/** The part that ends an attempt, with the task's own entry if it needs one. */
export function withOwnExpiry({ part, expiry }: Ending): Part {
  return expiry ? { ...part, writes: [...part.writes, expiryWrite(expiry)] } : part;
}

/**
 * The parts that write the shared entries of some endings, to be committed together with them.
 * Tasks share an entry if their records differ only in size. Each entry gets a name that must never
 * have been used before.
 */
export function sharedExpiryParts(endings: readonly Ending[], nextName: () => string): Part[] {
  const shared = new Map<string, Expiry[]>();
  for (const { expiry } of endings) {
    if (!expiry) continue;
    const { expireAt, record } = expiry;
    const alike = `${expireKey(expireAt, record.queue)} ${record.logged}`;
    const expiries = shared.get(alike);
    if (expiries) expiries.push(expiry);
    else shared.set(alike, [expiry]);
  }
  return [...shared.values()].map((expiries) => sharedExpiryPart(expiries, nextName()));
}

function sharedExpiryPart(expiries: readonly Expiry[], name: string): Part {
  const [{ expireAt, record }] = expiries as readonly [Expiry];
  const bytes = expiries.reduce((sum, each) => sum + each.record.bytes, 0);
  const key = expireKey(expireAt, `#${name}`);
  const value = encodeRecord({ ...record, bytes, ids: expiries.map(({ id }) => id) });
  return { guards: [keyAbsent(key)], writes: [put(key, value)] };
}
