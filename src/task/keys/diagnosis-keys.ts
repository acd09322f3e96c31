/** Keys for diagnosis, which no queue or task depends on. */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";

/** `probe/{nonce}`: a test write of `etask doctor`, on a lease. */
export function probeKey(nonce: string): string {
  return `${PREFIX.probe}${nonce}`;
}

/** `selftest/{nonce}`: on a lease, while a selftest runs. Its other keys are below this one. */
export function selftestKey(nonce: string): string {
  return `${PREFIX.selftest}${nonce}`;
}

/** The keys of all selftests. */
export const SELFTEST_RANGE: KeyRange = prefixRange(PREFIX.selftest);

/** `beat/alerts/{digest}/{role}`: who posts to a webhook, and what was posted. */
export function alertsKey(digest: string, role: "poster" | "deputy"): string {
  return `${PREFIX.beat}alerts/${digest}/${role}`;
}

/** Exists while the store does not let the leading Beat compact its history. */
export const COMPACTION_KEY: string = `${PREFIX.beat}compaction`;

/** On etcd: whether the Beat spares the history of other programs; see `shared-history.ts`. */
export const HISTORY_KEY: string = `${PREFIX.beat}history`;

/** On a lease: a Beat that recently did not lead, because its clock seems to be ahead. */
export const DOUBT_KEY: string = `${PREFIX.beat}doubt`;

/** `finding/{id}#{millis}`: the task failed at that time, in a way that needs a person. */
export function findingKey(id: string, at: number): string {
  return `${PREFIX.finding}${id}#${Math.floor(at)}`;
}

/** The findings whose keys continue with `prefix`. */
export function findingRange(prefix = ""): KeyRange {
  return prefixRange(`${PREFIX.finding}${prefix}`);
}

/** `blocked/{worker}`: on the worker's lease, while its event loop is blocked. */
export function blockedKey(worker: string): string {
  return `${PREFIX.blocked}${worker}`;
}

/** The keys of all blocked workers. */
export const BLOCKED_RANGE: KeyRange = prefixRange(blockedKey(""));
