/**
 * The `Store` interface ("the contract") in terms of etcd's key-value API.
 *
 * A part maps to an etcd transaction: the guards become `compare`, the writes `success`, and the
 * keys to read if a guard fails (`otherwise`) become `failure`.
 *
 * Requests never contain a sort order, a revision filter, or a revision within a transaction: each
 * of these is slow or unsafe on some version of etcd. Keys are returned in order by default.
 */
import type { Guard, Part, Write } from "../part.ts";
import type { KeyRange } from "../range.ts";
import type {
  Entry,
  LeaseId,
  PartResult,
  RangeOptions,
  RangePage,
  Revision,
  WatchEvent,
} from "../store.ts";
import type {
  Compare,
  Event,
  KeyValue,
  RangeRequest,
  RangeResponse,
  RequestOp,
  TxnRequest,
  TxnResponse,
} from "./proto/generated/etcd.ts";

/** The smallest key, where a range with an empty start begins. etcd has no empty key. */
const FIRST_KEY = "\0";

/** An id that no lease gets, sent in place of text that cannot be a lease's id. */
const UNKNOWN_LEASE: LeaseId = String(2n ** 63n - 1n);

/** Whether `lease` has the form of an etcd lease id. */
export function isLeaseId(lease: LeaseId): boolean {
  return /^[1-9]\d{0,18}$/.test(lease) && BigInt(lease) < BigInt(UNKNOWN_LEASE);
}

/** The id to send for `lease`: for malformed ones, an id that does not exist. */
function leaseIdOf(lease: LeaseId): LeaseId {
  return isLeaseId(lease) ? lease : UNKNOWN_LEASE;
}

/** Whether `range` can have no key. etcd would refuse such a range, or read it as "all keys". */
export function isEmptyRange({ start, end }: KeyRange): boolean {
  return end <= start || end === FIRST_KEY;
}

/** Both ends of a non-empty range in etcd's form. */
export function rangeBounds({ start, end }: KeyRange): { key: string; rangeEnd: string } {
  return { key: start === "" ? FIRST_KEY : start, rangeEnd: end };
}

/** The request for a page. For an empty range, it asks for a key that does not exist. */
export function rangeRequest(range: KeyRange, limit: number, revision: Revision): RangeRequest {
  if (isEmptyRange(range)) return { key: FIRST_KEY, limit, revision };
  return { ...rangeBounds(range), limit, revision };
}

/** The page in an answer. */
export function rangePage(
  { header, kvs, more, count }: RangeResponse,
  options: RangeOptions,
): RangePage {
  const entries = kvs.map(entryOf);
  const revision = options.revision ?? header?.revision ?? 0;
  return { entries, revision, more, ...(options.count === true && { count }) };
}

/** Converts etcd's key and value to the contract's entry. */
export function entryOf(kv: KeyValue): Entry {
  const { key, value, createRevision, modRevision, version, lease } = kv;
  return lease === "0"
    ? { key, value, createRevision, modRevision, version }
    : { key, value, createRevision, modRevision, version, lease };
}

/** Converts etcd's event to the contract's. */
export function eventOf({ type, kv }: Event): WatchEvent {
  if (kv === undefined) throw new RangeError("An event has no key.");
  if (type === "PUT") {
    const entry = entryOf(kv);
    return { type: "put", key: entry.key, modRevision: entry.modRevision, entry };
  }
  return { type: "delete", key: kv.key, modRevision: kv.modRevision };
}

/**
 * The transaction that judges each part of a commit by itself: a single part becomes one
 * transaction; several become one without conditions that nests a transaction for each part.
 */
export function txnRequest(parts: readonly Part[]): TxnRequest {
  const [first] = parts;
  if (parts.length === 1 && first !== undefined) return partTxn(first);
  return { success: parts.map((part) => ({ requestTxn: partTxn(part) })) };
}

function partTxn({ guards, writes, otherwise = [] }: Part): TxnRequest {
  return {
    compare: guards.map(compareOf),
    success: writes.map(kvRequestOf),
    failure: otherwise.map((key) => ({ requestRange: { key } })),
  };
}

/** Converts a guard to etcd's condition. */
export function compareOf(guard: Guard): Compare {
  const { key } = guard;
  switch (guard.is) {
    case "absent":
      return { key, target: "CREATE", result: "EQUAL", createRevision: 0 };
    case "present":
      return { key, target: "CREATE", result: "GREATER", createRevision: 0 };
    case "unchanged":
      if (guard.modRevision === 0) return never(key);
      return { key, target: "MOD", result: "EQUAL", modRevision: guard.modRevision };
    case "created":
      if (guard.createRevision === 0) return never(key);
      return { key, target: "CREATE", result: "EQUAL", createRevision: guard.createRevision };
  }
}

/** A condition that never holds: etcd gives absent keys revision 0, but no entry has it. */
function never(key: string): Compare {
  return { key, target: "CREATE", result: "LESS", createRevision: 0 };
}

/** Converts a write to etcd's operation. */
export function kvRequestOf(write: Write): RequestOp {
  const { key } = write;
  if (write.op === "delete") return { requestDeleteRange: { key } };
  const { value, lease } = write;
  return { requestPut: { key, value, lease: lease === undefined ? lease : leaseIdOf(lease) } };
}

/** The outcome of each part. @throws RangeError when the answer does not fit the request. */
export function partResults(parts: readonly Part[], response: TxnResponse): PartResult[] {
  const answers =
    parts.length === 1 ? [response] : response.responses.map((each) => each.responseTxn);
  if (answers.length !== parts.length) {
    throw new RangeError(
      `Expected ${parts.length} responses, one per part; got ${answers.length}.`,
    );
  }
  const revision = response.header?.revision ?? 0;
  // The header has the revision after the commit. If the commit changed anything, its guards were
  // evaluated one revision earlier, and that is the revision which a failed part reports.
  const judged = answers.some((answer) => answer && changesSomething(answer))
    ? revision - 1
    : revision;
  return answers.map((answer, index) => {
    if (answer === undefined) throw new RangeError("A part of the commit got no response.");
    if (answer.succeeded) return { applied: true, revision, reads: [] };
    const reads = answer.responses.map(({ responseRange }) => {
      const kv = responseRange?.kvs[0];
      return kv && entryOf(kv);
    });
    const asked = parts[index]?.otherwise?.length ?? 0;
    if (reads.length !== asked)
      throw new RangeError(`Expected ${asked} responses, one per read; got ${reads.length}.`);
    return { applied: false, revision: judged, reads };
  });
}

function changesSomething({ succeeded, responses }: TxnResponse): boolean {
  return (
    succeeded &&
    responses.some(
      ({ responsePut, responseDeleteRange }) =>
        responsePut !== undefined || (responseDeleteRange?.deleted ?? 0) > 0,
    )
  );
}

/** The leases named in a commit, for the text of an error: etcd does not say which one is gone. */
export function leasesOf(parts: readonly Part[]): LeaseId | undefined {
  const leases = new Set<LeaseId>();
  for (const { writes } of parts) {
    for (const write of writes) if (write.op === "put" && write.lease) leases.add(write.lease);
  }
  return leases.size > 0 ? [...leases].join(" or ") : undefined;
}
