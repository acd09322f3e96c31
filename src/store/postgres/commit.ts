/** A commit as the arguments of the procedure `commit`, and its answer as results. */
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

const KINDS: Readonly<Record<Guard["is"], number>> = {
  absent: 0,
  present: 1,
  unchanged: 2,
  created: 3,
};
/** A guard on `request/`, which becomes `present`, and so fails, once there has been a request. */
const NO_REQUESTS = 4;
/** A part number that no real part has. With that guard, it shows whether there were requests. */
const PROBE = 1_000;
const NONE: readonly never[] = [];

const PLAIN: Procedure = {
  name: "commit",
  parameters: 10,
  columns: ["integer", "integer", "integers?", "hex?"],
  isCommit: true,
};
/** Variants of the call: with a guard on `request/`, and with the first value used twice. */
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

/** The call that commits `parts`, unless it reaches another server than `server`. */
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
  const first = 1 - repeats.length;
  // An enqueue writes its spec twice, but sends it once.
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

function withRequests(kinds: string, s: string): string {
  return `array_replace(${kinds}::int[], ${NO_REQUESTS}, ((${isUsedSql(s)}) is true)::int)`;
}

function withFirstTwice(values: string): string {
  return `(${values}::bytea[])[1:1] || ${values}::bytea[]`;
}

function kindOf(guard: Guard | undefined): number {
  return guard?.key === REQUEST_PREFIX ? NO_REQUESTS : KINDS[guard?.is ?? "absent"];
}

/** The results of `parts` in the answer to {@link commitCall}. */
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
