/**
 * Translates a commit into a call of the SQL procedure `commit` (`sql/commit-procedure.ts`), and
 * its answer into results. The parts are flattened into parallel arrays. For one part that puts `v`
 * at the key `a` if that is absent, and otherwise reads it, they are:
 *
 *     $1 to $4    guards   parts [0]      keys [a]          kinds [0]    revisions [null]
 *     $5 and $6   reads    parts [0, -2]  keys [a, server]
 *     $7 to $10   writes   parts [0]      keys [a]          values [v]   leases [null]
 *
 * Reads with a negative part number carry further arguments: the expected server, and the *hint*,
 * an encrypted list of the written keys for the watches of other processes (`hints.ts`).
 */
import { REQUEST_PREFIX } from "../inbox.ts";
import { type Guard, guardRevision, keyAbsent, type Part } from "../part.ts";
import type { LeaseId, PartResult } from "../store.ts";
import type { Parameter, Row } from "./execution.ts";
import { arrangeGuards } from "./guard-order.ts";
import { type Hint, hintedKeys, type SealedHint } from "./hints.ts";
import type { Procedure } from "./procedures.ts";
import { SERVER_PART } from "./sql/commit-procedure.ts";
import { HINT_PART, VERSIONS_PART } from "./sql/hints.ts";
import { hasHadRowsSql } from "./sql/waiting-requests.ts";
import { bigints, byteArrays, entriesIn, ints, keyArray, membersIn } from "./wire.ts";

/** The numbers by which the procedure knows the kinds of guard. */
const KINDS: Readonly<Record<Guard["is"], number>> = {
  absent: 0,
  present: 1,
  unchanged: 2,
  created: 3,
};
/**
 * A commit must not overtake a *request*, an operation that a user's transaction has left for later
 * (`../inbox.ts`). To save the search for requests, it can guard the key `request/`. That guard is
 * sent with this kind, and holds only while the store has never had a request.
 */
const NO_REQUESTS_KIND = 4;
/** The number of an added part with only that guard. Its refusal shows that this guard failed. */
const NO_REQUESTS_PART = 1_000;
const NONE: readonly never[] = [];

const COMMIT: Procedure = {
  name: "commit",
  parameters: 10,
  columns: ["integer", "integer", "integers?", "hex?"],
  isCommit: true,
};
const PLAIN_CALLS = {
  usual: COMMIT,
  repeatingValue: { ...COMMIT, computed: { $9: repeatFirstValueSql } },
};
const NO_REQUESTS_CALLS = {
  usual: { ...COMMIT, computed: { $3: resolveKindsSql } },
  repeatingValue: { ...COMMIT, computed: { $3: resolveKindsSql, $9: repeatFirstValueSql } },
};

/** The number of a lease; for text that cannot be one of ours, a number that no lease has. */
export function leaseNumber(lease: LeaseId): number {
  return /^[1-9]\d{0,14}$/.test(lease) ? Number(lease) : -1;
}

/**
 * The procedure and the arguments that commit `parts`. Any server other than `server` refuses the
 * call, so that nothing is written after an unnoticed failover.
 */
export function commitCall(
  parts: readonly Part[],
  server: string,
  hint?: SealedHint,
): { readonly procedure: Procedure; readonly values: Parameter[] } {
  const guards = guardArrays(parts);
  const writes = writeArrays(parts);
  const calls = guards.guardsRequests ? NO_REQUESTS_CALLS : PLAIN_CALLS;
  return {
    procedure: writes.repeatsValue ? calls.repeatingValue : calls.usual,
    values: [...guards.arrays, ...readArrays(parts, server, hint), ...writes.arrays],
  };
}

function guardArrays(parts: readonly Part[]) {
  const { repeats, distinct } = arrangeGuards(parts);
  const guardsRequests = distinct.some(({ guard }) => guard?.key === REQUEST_PREFIX);
  if (guardsRequests) distinct.push({ part: NO_REQUESTS_PART, guard: keyAbsent(REQUEST_PREFIX) });
  const owners: number[] = [];
  const keys: (string | undefined)[] = [];
  const kinds: number[] = [];
  const revisions: (number | undefined)[] = [];
  for (const { part, guard } of repeats.length > 0 ? repeats.concat(distinct) : distinct) {
    owners.push(part);
    keys.push(guard?.key);
    kinds.push(guard?.key === REQUEST_PREFIX ? NO_REQUESTS_KIND : KINDS[guard?.is ?? "absent"]);
    revisions.push(guard && guardRevision(guard));
  }
  // Repeated guards get subscripts below 1, which the server skips unless a guard fails.
  const first = 1 - repeats.length;
  const conditions = [keyArray(keys, first), ints(kinds, first), bigints(revisions, first)];
  return { arrays: [ints(owners), ...conditions], guardsRequests };
}

function readArrays(parts: readonly Part[], server: string, hint: SealedHint | undefined) {
  const owners = hint ? [HINT_PART, hint.hasValues ? VERSIONS_PART : HINT_PART] : [];
  const keys = hint ? [hint.hint, hint.seal] : [];
  for (const [index, { otherwise = NONE }] of parts.entries()) {
    for (const key of otherwise) {
      owners.push(index);
      keys.push(key);
    }
  }
  owners.push(SERVER_PART);
  keys.push(server);
  return [ints(owners), byteArrays(keys)];
}

function writeArrays(parts: readonly Part[]) {
  const owners: number[] = [];
  const keys: string[] = [];
  const values: (Uint8Array | undefined)[] = [];
  const leases: (number | undefined)[] = [];
  for (const [index, { writes }] of parts.entries()) {
    for (const write of writes) {
      const put = write.op === "put" ? write : undefined;
      owners.push(index);
      keys.push(write.key);
      values.push(put?.value);
      leases.push(put?.lease === undefined ? undefined : leaseNumber(put.lease));
    }
  }
  // An enqueue writes the task's spec under two keys. The value is sent once, and repeated in SQL.
  const repeatsValue = parts.length === 1 && values[0] !== undefined && values[0] === values[1];
  if (repeatsValue) values.shift();
  const arrays = [ints(owners), keyArray(keys), byteArrays(values), bigints(leases)];
  return { arrays, repeatsValue };
}

/** Turns {@link NO_REQUESTS_KIND} into `absent`, which holds, or after a request into `present`. */
function resolveKindsSql(kinds: string, s: string): string {
  const kind = `((${hasHadRowsSql(s)}) is true)::int`;
  return `array_replace(${kinds}::int[], ${NO_REQUESTS_KIND}, ${kind})`;
}

function repeatFirstValueSql(values: string): string {
  return `(${values}::bytea[])[1:1] || ${values}::bytea[]`;
}

/** The results of `parts` in the answer to {@link commitCall}. */
export function resultsIn(
  [checkedAt, revision, refused, reads]: Row,
  parts: readonly Part[],
): PartResult[] {
  const applied: PartResult = { applied: true, revision: Number(revision), reads: NONE };
  if (!refused) return parts.map(() => applied);
  const failed = new Set(membersIn(refused).map(Number));
  const entries = new Map(entriesIn(reads).map((entry) => [entry.key, entry]));
  return parts.map(({ otherwise = NONE }, index) => {
    if (!failed.has(index)) return applied;
    const found = otherwise.map((key) => entries.get(key));
    return { applied: false, revision: Number(checkedAt), reads: found };
  });
}

/** The hint (`hints.ts`) of this process's own commit; `undefined` if the commit is too large. */
export function ownHintIn(
  [, revision, refused, versions]: Row,
  applied: readonly Part[],
  sentHint: SealedHint | undefined,
): Hint | undefined {
  if (!sentHint || refused) {
    const keys = hintedKeys(applied);
    return keys && { keys, versions: undefined };
  }
  const { keys, seal } = sentHint;
  return { keys, versions: versions ? { seal, revision: Number(revision), versions } : undefined };
}

/** Whether the answer to {@link commitCall} says that the store has had a request. */
export function reportsRequests([, , refused]: Row): boolean {
  return refused !== null && membersIn(refused).includes(String(NO_REQUESTS_PART));
}
