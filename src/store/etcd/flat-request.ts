/** Builds the cheap form of a commit, which avoids a nested etcd transaction for each part. */
import { type Guard, guardRevision, isSameGuard, type Part } from "../part.ts";
import { compareOf, kvRequestOf } from "./kv.ts";
import { encodeTxnRequest, type RequestOp } from "./proto/generated/etcd.ts";

/**
 * # The flat form of a commit
 *
 * One transaction that applies all parts or nothing: every distinct guard once, as a condition of
 * the whole, then every write in the order of the parts. `committer.ts` says when it is used.
 */

/**
 * etcd's default `--max-txn-ops`. It limits the conditions and the operations of a transaction, and
 * a nested transaction may use only what the outer one leaves of it.
 */
const TXN_OPS_MAX = 128;
/** Operations reserved for the outermost transaction when writes have to be grouped. */
const OUTER_OPS_MIN = 32;

/**
 * The flat form of valid parts, with all keys in `namespace`; `undefined` if there is none: a part
 * can never hold, two parts have different guards on one key, or there are more guards than etcd
 * accepts.
 */
export function flatRequest(parts: readonly Part[], namespace: string): Uint8Array | undefined {
  const guards = commonGuards(parts);
  if (guards === undefined) return undefined;
  const writes = parts.flatMap((part) => part.writes.map(kvRequestOf));
  const group = groupSize(guards.size, writes.length);
  if (group === undefined) return undefined;
  const compare = Array.from(guards.values(), compareOf);
  const success = group === 0 ? writes : inGroups(writes, group);
  return encodeTxnRequest({ compare, success }, namespace);
}

/**
 * The guards of all parts, by key. `undefined` if two different guards name the same key, or if a
 * guard can never hold.
 */
function commonGuards(parts: readonly Part[]): ReadonlyMap<string, Guard> | undefined {
  const guards = new Map<string, Guard>();
  for (const part of parts) {
    for (const guard of part.guards) {
      const known = guards.get(guard.key);
      if (known === undefined ? neverHolds(guard) : !isSameGuard(known, guard)) return undefined;
      guards.set(guard.key, guard);
    }
  }
  return guards;
}

/**
 * Whether the guard requires revision 0, which no entry has.
 *
 * @throws RangeError when the guard names an invalid revision.
 */
function neverHolds(guard: Guard): boolean {
  const revision = guardRevision(guard) ?? 1;
  if (revision < 0) throw new RangeError(`${revision} is not a valid revision.`);
  return revision === 0;
}

/**
 * Number of writes per nested transaction; 0 if all fit into the outer one, `undefined` if they do
 * not fit at all.
 */
function groupSize(guards: number, writes: number): number | undefined {
  if (guards > TXN_OPS_MAX) return undefined;
  if (writes <= TXN_OPS_MAX) return 0;
  // The outer transaction holds the guards and up to `outer` groups. Each group may use the rest of
  // the limit: with 32 guards, there are up to 32 groups of 96 writes.
  const outer = Math.max(guards, OUTER_OPS_MIN);
  const group = TXN_OPS_MAX - outer;
  return group * outer >= writes ? group : undefined;
}

/** Wraps every `size` writes in a nested transaction without conditions. */
function inGroups(writes: readonly RequestOp[], size: number): RequestOp[] {
  return Array.from({ length: Math.ceil(writes.length / size) }, (_, group) => ({
    requestTxn: { success: writes.slice(group * size, (group + 1) * size) },
  }));
}
