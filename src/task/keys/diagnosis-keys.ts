/** The keys behind `etask doctor`, findings and alerts. No queue or task depends on them. */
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

/**
 * `beat/alerts/{digest}/{role}`: names the process that posts alerts to a webhook, or its standby
 * (`deputy`), and records what was posted. The digest identifies the webhook.
 */
export function alertsKey(digest: string, role: "poster" | "deputy"): string {
  return `${PREFIX.beat}alerts/${digest}/${role}`;
}

/** Exists while the leading Beat may not drop old revisions from the store's history. */
export const COMPACTION_KEY: string = `${PREFIX.beat}compaction`;

/**
 * Only on etcd, which other programs may share: says whether the Beat must preserve the history of
 * their keys when it compacts; see `shared-history.ts`.
 */
export const HISTORY_KEY: string = `${PREFIX.beat}history`;

/** On a lease: names a Beat that recently did not become leader, because its clock seems ahead. */
export const DOUBT_KEY: string = `${PREFIX.beat}doubt`;

/** `finding/{id}#{millis}`: the task failed at that time, in a way that needs a person. */
export function findingKey(id: string, at: number): string {
  return `${PREFIX.finding}${id}#${Math.floor(at)}`;
}

/** The findings whose keys begin with `finding/{prefix}`. */
export function findingRange(prefix = ""): KeyRange {
  return prefixRange(`${PREFIX.finding}${prefix}`);
}

/** `blocked/{worker}`: on the worker's lease, while its event loop is blocked. */
export function blockedKey(worker: string): string {
  return `${PREFIX.blocked}${worker}`;
}

/** The keys of all blocked workers. */
export const BLOCKED_RANGE: KeyRange = prefixRange(blockedKey(""));
