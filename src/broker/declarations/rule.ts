/**
 * Decides which definition of a schedule, a limit or a task type is stored, while several versions
 * of the code run. A record keeps the digest of its definition and those that it has replaced.
 *
 * 1. A higher `version` replaces the stored definition, and a lower one never does.
 * 2. A definition that the record has never seen replaces the stored one at once, through any
 *    process. So does every definition under `--watch`, whose code is known to be the newest.
 * 3. An earlier definition returns only through a worker or Beat, and only if all live ones that
 *    declare the record agree on it. Then nobody is left to bring the other one back.
 * 4. Until a worker or Beat has run with the stored definition, an earlier one does not return
 *    through a process that was running when a never-seen definition arrived. That is a deploy
 *    which has reached the producers, but not yet the workers. Once one has run with it and all of
 *    them are gone, the rollout has failed. A process sets the flag `ran` only after it has
 *    published what it declares, so whoever reads the flag also finds that process while it lives.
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
/** Enough to tell the definitions of one record apart. Workers' records are written often. */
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
  /** All its declarers were running when a never-seen definition arrived, which none has run. */
  | { readonly is: "overtaken" }
  /** Nothing prevents it: the next check of one of its declarers stores it. */
  | { readonly is: "next-check" }
  /** The process has only opened the app, and the definition is an earlier one. */
  | { readonly is: "earlier" }
  /** What an operator has done to the record. */
  | { readonly is: "removed" | "created-by-hand" | "set-by-hand" };

/** Rules 1 and 2: why a process that opens its app must not store its definition, if so. */
export function obstacleAtOpening(
  own: OwnDefinition,
  stored: DeclaredHistory,
): Difference | undefined {
  if (versionOf(own) > versionOf(stored)) return undefined;
  if (versionOf(own) < versionOf(stored)) return lowerVersion(own, stored);
  return stored.superseded.includes(own.hash) ? { is: "earlier" } : undefined;
}

/** Why a running worker or Beat must not store its definition; `undefined` if it must. */
export function obstacleToReturn(
  own: Declaration,
  stored: DeclaredHistory,
  declarers: readonly Declarer[],
): Difference | undefined {
  if (versionOf(own) > versionOf(stored)) return undefined;
  if (versionOf(own) < versionOf(stored)) return lowerVersion(own, stored);
  const other = declarers.find(({ hash }) => hash !== own.hash);
  if (other) return { is: "disagreement", process: other.process };
  const isAble = (each: Declaration) =>
    versionOf(each) >= versionOf(stored) && !isOvertaken(each, stored);
  if (isAble(own)) return undefined;
  return { is: declarers.some(isAble) ? "next-check" : "overtaken" };
}

/** Whether the store has the declared definition, with its version or a higher one. */
export function isStored(own: Declaration, stored: DeclaredHistory): boolean {
  return own.hash === shortened(stored.hash) && versionOf(own) <= versionOf(stored);
}

/** What a process publishes of its definition, if `stored` is what it finds at its start. */
export function declarationOf(own: OwnDefinition, stored?: DeclaredHistory): Declaration {
  const hash = shortened(own.hash);
  const knew = stored ? seenBy(stored).filter((each) => each !== hash) : [];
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
  return seenBy(one).join() === seenBy(other).join();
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

function isOvertaken({ hash, knew = [] }: Declaration, stored: DeclaredHistory): boolean {
  if (stored.ran) return false;
  return seenBy(stored).some((each) => each !== hash && !knew.includes(each));
}

function seenBy({ hash, superseded }: DeclaredHistory): string[] {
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
