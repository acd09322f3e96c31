/**
 * Translates a commit into a call of the stored procedure `commit`, and the procedure's answer into
 * results. A commit is a list of parts. A `Part` is one conditional transaction: writes that are
 * applied only if its guards (conditions on keys) hold.
 *
 * The guards, reads and writes of all parts are flattened into parallel arrays. In each of the
 * three groups, one array holds the index of the part that an element belongs to. Reads with
 * reserved part numbers carry further arguments: the expected server, and the *hint*, which tells
 * the watches of other processes which keys have changed (`hints.ts`).
 *
 * A *request* is an operation, such as a cancel, that a user's own database transaction has left
 * for etask to carry out (`../inbox.ts`).
 */
import { REQUEST_PREFIX } from "../inbox.ts";
import { type Guard, guardRevision, keyAbsent, type Part } from "../part.ts";
import type { LeaseId, PartResult } from "../store.ts";
import type { Procedure } from "./database.ts";
import type { Parameter, Row } from "./execution.ts";
import { arrangeGuards } from "./guard-order.ts";
import { type Hint, hintedKeys, type SealedHint } from "./hints.ts";
import { SERVER_PART } from "./sql/common.ts";
import { HINT_PART, VERSIONS_PART } from "./sql/hints.ts";
import { isUsedSql } from "./sql/waiting-requests.ts";
import { bigints, byteArrays, entriesIn, ints, keyArray, membersIn } from "./wire.ts";

/** The numbers by which the procedure knows the kinds of guard. */
const KINDS: Readonly<Record<Guard["is"], number>> = {
  absent: 0,
  present: 1,
  unchanged: 2,
  created: 3,
};
/**
 * The placeholder kind of a guard on the key `request/`, which requires that the store has never
 * had a request. {@link withRequests} replaces it in SQL: by `absent`, which holds, or, once there
 * has been a request, by `present`, which fails.
 */
const NO_REQUESTS = 4;
/**
 * The number of a dummy part whose only guard is the one on `request/`. If the answer lists this
 * part as refused, the store has had a request.
 */
const PROBE = 1_000;
const NONE: readonly never[] = [];

const PLAIN: Procedure = {
  name: "commit",
  parameters: 10,
  columns: ["integer", "integer", "integers?", "hex?"],
  isCommit: true,
};
/**
 * Variants of the call. `asking` is for commits with a guard on `request/`, and `twice` for a
 * single part whose first two values are the same. `computed` wraps the argument at an index in
 * SQL.
 */
const PROCEDURES = {
  plain: { once: PLAIN, twice: { ...PLAIN, computed: { 8: withFirstTwice } } },
  asking: {
    once: { ...PLAIN, computed: { 2: withRequests } },
    twice: { ...PLAIN, computed: { 2: withRequests, 8: withFirstTwice } },
  },
};

/** The number of a lease; for text that cannot be one of ours, a number that no lease has. */
export function leaseNumber(lease: LeaseId): number {
  return /^[1-9]\d{0,14}$/.test(lease) ? Number(lease) : -1;
}

/**
 * The procedure and the arguments that commit `parts`. Any server other than `server` refuses the
 * call, so that nothing is written after an unnoticed failover. `sealed` is the hint to send.
 */
export function commitCall(
  parts: readonly Part[],
  server: string,
  sealed?: SealedHint,
): { readonly procedure: Procedure; readonly values: Parameter[] } {
  const readParts = sealed ? [HINT_PART, sealed.hasValues ? VERSIONS_PART : HINT_PART] : [];
  const readKeys = sealed ? [sealed.hint, sealed.seal] : [];
  const writeParts: number[] = [];
  const writeKeys: string[] = [];
  const values: (Uint8Array | undefined)[] = [];
  const leases: (number | undefined)[] = [];
  for (const [index, { writes, otherwise = NONE }] of parts.entries()) {
    for (const key of otherwise) {
      readParts.push(index);
      readKeys.push(key);
    }
    for (const write of writes) {
      const { value, lease } = write.op === "put" ? write : { value: undefined, lease: undefined };
      writeParts.push(index);
      writeKeys.push(write.key);
      values.push(value);
      leases.push(lease === undefined ? undefined : leaseNumber(lease));
    }
  }
  readParts.push(SERVER_PART);
  readKeys.push(server);
  const { repeats, distinct } = arrangeGuards(parts);
  const guardsRequests = distinct.some(({ guard }) => guard?.key === REQUEST_PREFIX);
  if (guardsRequests) distinct.push({ part: PROBE, guard: keyAbsent(REQUEST_PREFIX) });
  const guardParts: number[] = [];
  const keys: (string | undefined)[] = [];
  const kinds: number[] = [];
  const revisions: (number | undefined)[] = [];
  for (const { part, guard } of repeats.length > 0 ? repeats.concat(distinct) : distinct) {
    guardParts.push(part);
    keys.push(guard?.key);
    kinds.push(kindOf(guard));
    revisions.push(guard && guardRevision(guard));
  }
  // The lower bound of the SQL arrays. It puts the repeated guards at indexes up to 0, and the
  // distinct ones from 1 on.
  const first = 1 - repeats.length;
  // An enqueue writes the task's spec under two keys. The value is sent once and duplicated in SQL.
  const isTwice = parts.length === 1 && values[0] !== undefined && values[0] === values[1];
  const { once, twice } = guardsRequests ? PROCEDURES.asking : PROCEDURES.plain;
  return {
    procedure: isTwice ? twice : once,
    values: [
      ints(guardParts),
      keyArray(keys, first),
      ints(kinds, first),
      bigints(revisions, first),
      ints(readParts),
      byteArrays(readKeys),
      ints(writeParts),
      keyArray(writeKeys),
      byteArrays(isTwice ? values.slice(1) : values),
      bigints(leases),
    ],
  };
}

/** The SQL that resolves {@link NO_REQUESTS} in the array `kinds`. `s` is the quoted schema. */
function withRequests(kinds: string, s: string): string {
  return `array_replace(${kinds}::int[], ${NO_REQUESTS}, ((${isUsedSql(s)}) is true)::int)`;
}

/** The SQL that repeats the first element of the array `values`. */
function withFirstTwice(values: string): string {
  return `(${values}::bytea[])[1:1] || ${values}::bytea[]`;
}

function kindOf(guard: Guard | undefined): number {
  return guard?.key === REQUEST_PREFIX ? NO_REQUESTS : KINDS[guard?.is ?? "absent"];
}

/**
 * The results of `parts` in the answer to {@link commitCall}. Its columns are the revision at which
 * the guards were evaluated, the revision of the writes, the indexes of the parts whose guards
 * failed, and the entries that those parts have read.
 */
export function resultsIn(
  [judged, revision, refused, reads]: Row,
  parts: readonly Part[],
): PartResult[] {
  const applied: PartResult = { applied: true, revision: Number(revision), reads: NONE };
  if (!refused) return parts.map(() => applied);
  const failed = new Set(membersIn(refused).map(Number));
  const entries = new Map(entriesIn(reads).map((entry) => [entry.key, entry]));
  return parts.map(({ otherwise = NONE }, index) => {
    if (!failed.has(index)) return applied;
    const found = otherwise.map((key) => entries.get(key));
    return { applied: false, revision: Number(judged), reads: found };
  });
}

/** The hint (`hints.ts`) of this process's own commit; `undefined` if the commit is too large. */
export function ownHintIn(
  [, revision, refused, versions]: Row,
  applied: readonly Part[],
  sealed: SealedHint | undefined,
): Hint | undefined {
  if (!sealed || refused) {
    const keys = hintedKeys(applied);
    return keys && { keys, versions: undefined };
  }
  const { keys, seal } = sealed;
  return { keys, versions: versions ? { seal, revision: Number(revision), versions } : undefined };
}

/** Whether the answer to {@link commitCall} says that the store has had a request. */
export function showsRequests([, , refused]: Row): boolean {
  return refused !== null && membersIn(refused).includes(String(PROBE));
}
