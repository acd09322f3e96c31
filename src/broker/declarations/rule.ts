/**
 * Schedules, limits and task types are defined in code, and each also has a record in the store.
 * During a deploy or a rollback, several versions of the code run at once. These pure functions
 * decide whose definition is stored.
 *
 * A record has a history: the digest of its definition (`hash`), and the digests of those that it
 * has replaced (`superseded`). Each live worker and Beat (a "declarer") publishes the digests in
 * its own code. The rules are:
 *
 * 1. A higher `version` replaces the stored definition, and a lower one never does.
 * 2. A definition that is new to the record's history replaces the stored one at once, through any
 *    process. So does every definition under `--watch`, whose code is known to be the newest.
 * 3. A superseded definition is stored again (it "returns") only by a worker or Beat, and only if
 *    all live declarers of the record agree on it. So old and new code do not keep overwriting each
 *    other.
 * 4. A process may not bring its definition back if a new one has arrived since its start, and no
 *    worker or Beat has run with the stored one yet. The process is "overtaken": a deploy has
 *    reached the producers, but not yet the workers. Once one has run with the stored definition
 *    (the flag `ran`) and all such processes are gone, the rollout has failed, and rule 3 applies.
 *    A process sets `ran` only after it has published its declarations, so whoever reads the flag
 *    also finds that process while it lives.
 *
 * No clock takes part. Every write is a compare-and-swap of the record. A definition that returns
 * by mistake, as through an old worker that is alone for a moment, is replaced under rule 3 again.
 */
import type {
  Declaration,
  DeclaredHistory,
  DefinitionFlags,
} from "../../task/records/declarations.ts";

const SUPERSEDED_MAX = 20;
/**
 * The length of the digests that processes publish. It is enough to tell the definitions of one
 * record apart, and keeps the workers' records small, which are written often.
 */
const SHORT_LENGTH = 8;

/** A definition in the code of this process. */
export interface OwnDefinition {
  readonly hash: string;
  readonly version?: number;
}

/** A live worker or Beat with its declaration of one record. */
export interface Declarer extends Declaration {
  /** As in "worker mail-1". */
  readonly process: string;
}

/** Why the store does not have a declared definition. */
export type Difference =
  | { readonly is: "lower-version"; readonly version: number; readonly storedVersion: number }
  | { readonly is: "disagreement"; readonly process: string }
  /** Rule 4: all its declarers were running when a new definition arrived, which none has run. */
  | { readonly is: "overtaken" }
  /** Nothing prevents it: the next check of one of its declarers stores it. */
  | { readonly is: "next-check" }
  /** The process has only opened the app, and the definition is an earlier one. */
  | { readonly is: "earlier" }
  /** What an operator has done to the record. */
  | { readonly is: "removed" | "created-by-hand" | "set-by-hand" };

/**
 * Rules 1 and 2: why a process that opens its app must not store its definition; `undefined` if it
 * may.
 */
export function obstacleAtOpening(
  own: OwnDefinition,
  stored: DeclaredHistory,
): Difference | undefined {
  if (versionOf(own) > versionOf(stored)) return undefined;
  if (versionOf(own) < versionOf(stored)) return lowerVersion(own, stored);
  return stored.superseded.includes(own.hash) ? { is: "earlier" } : undefined;
}

/**
 * Rules 1, 3 and 4: why a running worker or Beat must not store its definition; `undefined` if it
 * should store it now.
 */
export function obstacleToReturn(
  own: Declaration,
  stored: DeclaredHistory,
  declarers: readonly Declarer[],
): Difference | undefined {
  if (versionOf(own) > versionOf(stored)) return undefined;
  if (versionOf(own) < versionOf(stored)) return lowerVersion(own, stored);
  const other = declarers.find(({ hash }) => hash !== own.hash);
  if (other) return { is: "disagreement", process: other.process };
  const mayStore = (each: Declaration) =>
    versionOf(each) >= versionOf(stored) && !isOvertaken(each, stored);
  if (mayStore(own)) return undefined;
  return { is: declarers.some(mayStore) ? "next-check" : "overtaken" };
}

/** Whether the store has the declared definition, with its version or a higher one. */
export function isStored(own: Declaration, stored: DeclaredHistory): boolean {
  return own.hash === shortened(stored.hash) && versionOf(own) <= versionOf(stored);
}

/**
 * What a process publishes about its definition. `stored` is the history that it found at its
 * start; `knew` lists the other digests in it, so that a later arrival can be recognised.
 */
export function declarationOf(own: OwnDefinition, stored?: DeclaredHistory): Declaration {
  const hash = shortened(own.hash);
  const knew = stored ? digestsIn(stored).filter((each) => each !== hash) : [];
  return { hash, ...(own.version && { version: own.version }), ...(knew.length > 0 && { knew }) };
}

/** The history after the definition with this digest has replaced the stored one. */
export function historyWith(hash: string, stored?: DeclaredHistory): DeclaredHistory {
  const earlier = stored ? [...stored.superseded, stored.hash] : [];
  return { hash, superseded: earlier.filter((each) => each !== hash).slice(-SUPERSEDED_MAX) };
}

/** Whether a decision about the first history still holds for the second. */
export function isSameHistory(one: DeclaredHistory, other: DeclaredHistory | undefined): boolean {
  if (!other || versionOf(one) !== versionOf(other)) return false;
  return digestsIn(one).join() === digestsIn(other).join();
}

/** The history with these flags set (1) or removed (0); `undefined` if that changes nothing. */
export function withFlags<History extends DeclaredHistory>(
  stored: History,
  flags: DefinitionFlags,
): History | undefined {
  const { ran = 0, refused = 0 } = { ...stored, ...flags };
  if (ran === (stored.ran ?? 0) && refused === (stored.refused ?? 0)) return undefined;
  return { ...stored, ran: ran || undefined, refused: refused || undefined };
}

/**
 * Rule 4: nobody has run the stored definition, and the history has a digest new to the process.
 */
function isOvertaken({ hash, knew = [] }: Declaration, stored: DeclaredHistory): boolean {
  if (stored.ran) return false;
  return digestsIn(stored).some((each) => each !== hash && !knew.includes(each));
}

function digestsIn({ hash, superseded }: DeclaredHistory): string[] {
  return [...superseded, hash].map(shortened);
}

function shortened(hash: string): string {
  return hash.slice(0, SHORT_LENGTH);
}

function lowerVersion(own: OwnDefinition, stored: DeclaredHistory): Difference {
  return { is: "lower-version", version: versionOf(own), storedVersion: versionOf(stored) };
}

function versionOf({ version = 0 }: OwnDefinition): number {
  return version;
}
