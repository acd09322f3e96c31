/**
 * Schedules, limits and task types are defined in code, and each also has a record in the store.
 * During a deploy or a rollback, several versions of the code run at once. These pure functions
 * decide whose definition is stored, from the record's history (the digests of its definition and
 * of those that it has `superseded`) and from the digests that live workers and Beats declare.
 *
 * 1. A higher `version` replaces the stored definition, and a lower one never does.
 * 2. A definition that is new to the history is stored at once, by any process that opens its app.
 *    So is every definition under `--watch`, whose code is known to be the newest.
 * 3. A superseded definition is restored only by a worker or Beat, and only if all that declare the
 *    record agree on it. So old and new code do not keep overwriting each other.
 * 4. A process restores nothing while it is "overtaken" by a deploy. Say that all workers run v1,
 *    and a producer stores v2. The workers agree on v1, but they are only waiting to be deployed,
 *    so v2 stays. The first worker with v2 sets the record's flag `ran`. If only v1 workers are
 *    left after that, the deploy has failed, and rule 3 restores v1. A process sets `ran` after it
 *    has published its digests, so whoever reads the flag also finds that process while it lives.
 *
 * No clock takes part. Every write is a compare-and-swap of the record. A definition that is
 * restored by mistake, as by an old worker that is alone for a moment, is replaced under rule 3.
 */
import type {
  Declaration,
  DeclaredHistory,
  DefinitionFlags,
} from "../../task/records/declarations.ts";

const SUPERSEDED_MAX = 20;
/** A `Declaration` has short digests, to keep the often written records of workers small. */
const SHORT_DIGEST_LENGTH = 8;

/** A definition in the code of this process, with its full digest. */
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

/** Why a process that opens its app must not store its definition, if so (rules 1 and 2). */
export function reasonNotToStore(
  code: OwnDefinition,
  stored: DeclaredHistory,
): Difference | undefined {
  if (versionOf(code) > versionOf(stored)) return undefined;
  if (versionOf(code) < versionOf(stored)) return lowerVersion(code, stored);
  return stored.superseded.includes(code.hash) ? { is: "earlier" } : undefined;
}

/** Why a running worker or Beat must not restore its definition, if so (rules 1, 3 and 4). */
export function reasonNotToRestore(
  code: Declaration,
  stored: DeclaredHistory,
  declarers: readonly Declarer[],
): Difference | undefined {
  if (versionOf(code) > versionOf(stored)) return undefined;
  if (versionOf(code) < versionOf(stored)) return lowerVersion(code, stored);
  const other = declarers.find(({ hash }) => hash !== code.hash);
  if (other) return { is: "disagreement", process: other.process };
  const mayStore = (each: Declaration) =>
    versionOf(each) >= versionOf(stored) && !isOvertaken(each, stored);
  if (mayStore(code)) return undefined;
  return { is: declarers.some(mayStore) ? "next-check" : "overtaken" };
}

/** Whether the store has the declared definition, with its version or a higher one. */
export function isStored(code: Declaration, stored: DeclaredHistory): boolean {
  return code.hash === shortDigest(stored.hash) && versionOf(code) <= versionOf(stored);
}

/**
 * What a process publishes about its definition. `knew` lists the other digests that the record had
 * when the process started (`stored`), so that a definition which arrives later is recognised.
 */
export function declarationOf(code: OwnDefinition, stored?: DeclaredHistory): Declaration {
  const hash = shortDigest(code.hash);
  const knew = stored ? shortDigestsIn(stored).filter((each) => each !== hash) : [];
  return { hash, ...(code.version && { version: code.version }), ...(knew.length > 0 && { knew }) };
}

/** The history after the definition with this digest has replaced the stored one. */
export function historyWith(hash: string, stored?: DeclaredHistory): DeclaredHistory {
  const earlier = stored ? [...stored.superseded, stored.hash] : [];
  return { hash, superseded: earlier.filter((each) => each !== hash).slice(-SUPERSEDED_MAX) };
}

/** Whether a decision about the first history still holds for the second. */
export function isSameHistory(one: DeclaredHistory, other: DeclaredHistory | undefined): boolean {
  if (!other || versionOf(one) !== versionOf(other)) return false;
  return shortDigestsIn(one).join() === shortDigestsIn(other).join();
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

/** Whether a definition has arrived since the process started, and the stored one has not run. */
function isOvertaken({ hash, knew = [] }: Declaration, stored: DeclaredHistory): boolean {
  const hasArrivedSinceStart = (digest: string) => digest !== hash && !knew.includes(digest);
  return !stored.ran && shortDigestsIn(stored).some(hasArrivedSinceStart);
}

function shortDigestsIn({ hash, superseded }: DeclaredHistory): string[] {
  return [...superseded, hash].map(shortDigest);
}

function shortDigest(hash: string): string {
  return hash.slice(0, SHORT_DIGEST_LENGTH);
}

function lowerVersion(code: OwnDefinition, stored: DeclaredHistory): Difference {
  return { is: "lower-version", version: versionOf(code), storedVersion: versionOf(stored) };
}

function versionOf({ version = 0 }: OwnDefinition): number {
  return version;
}
