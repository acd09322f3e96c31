/**
 * Builds and parses the main keys that etask writes: those of tasks, of the indexes by time, and of
 * workers, agents, queues and schedules. The `*-keys.ts` files beside this one have the others.
 * `contributing/keyspace.md` describes all keys, and `families.ts` declares their prefixes.
 *
 * Indexes by time have keys such as `due/{minute}/{milliseconds}/{id}`, with numbers of fixed width
 * that sort as text.
 *
 * compat(data): in these indexes, the id of a task that uses newer features, such as steps or
 * limits, is preceded by one character, a *marker*, which hides it from older versions
 * (`compat-levels.ts`). The parsers here strip the marker.
 */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { MARKERS } from "../compat-levels.ts";
import { type FamilyName, PREFIX } from "./families.ts";

/**
 * The records of a task, each at `task/{id}#{suffix}`. Earlier attempts are under
 * `#attempt-{slot}`. No id contains `#`, so the keys of one task are adjacent, even if other ids
 * begin with its id.
 */
export type TaskKeySuffix = "spec" | "state" | "progress" | "cancel";

/** Number of earlier attempts of a task that are recorded besides the current one. */
export const ATTEMPTS_KEPT = 20;

/** Most unfinished runs that a schedule keeps track of, unless its runs may overlap. */
export const OPEN_RUNS_MAX = 100;

/** More keys than a task can have, as the limit for reads of a whole task. */
export const TASK_KEYS_MAX: number = ATTEMPTS_KEPT + 10;

/** Holds the version of the store's data format, its layout. */
export const META_KEY: string = PREFIX.meta;

/** Records the last time that the store lost writes in a failover or restore. */
export const RESTORED_KEY: string = PREFIX.restored;

/** Holds a random id of the store, which `ctx.transaction` puts into its rows in PostgreSQL. */
export const IDENTITY_KEY: string = PREFIX.identity;

/**
 * Replaces the result in such a row when its step is erased. It is not valid JSON, so no release
 * can mistake it for a result.
 */
export const ERASED_RESULT = "erased";

/** `task/{id}#{part}` */
export function taskKey(id: string, part: TaskKeySuffix): string {
  return `${PREFIX.task}${id}#${part}`;
}

/**
 * `task/{id}#attempt-{slot}`: an attempt that did not end the task. The {@link ATTEMPTS_KEPT} slots
 * form a ring, so the last attempts are kept.
 */
export function attemptKey(id: string, attempt: number): string {
  return `${PREFIX.task}${id}#attempt-${String((attempt - 1) % ATTEMPTS_KEPT).padStart(2, "0")}`;
}

/** The keys of all recorded attempts of a task, after `attempts` have begun. */
export function attemptKeys(id: string, attempts: number): string[] {
  const slots = Math.min(attempts, ATTEMPTS_KEPT);
  return Array.from({ length: slots }, (_, slot) => attemptKey(id, slot + 1));
}

/** All keys of all tasks whose id begins with `idPrefix`. */
export function tasksRange(idPrefix: string): KeyRange {
  return prefixRange(`${PREFIX.task}${idPrefix}`);
}

/** The keys of one task. */
export function taskRange(id: string): KeyRange {
  return prefixRange(`${PREFIX.task}${id}#`);
}

/** The spec and the state of one task, which are its only keys whose suffix begins with "s". */
export function specAndStateRange(id: string): KeyRange {
  return prefixRange(`${PREFIX.task}${id}#s`);
}

/** The first key after all keys of a task, where a listing continues. */
export function afterTask(id: string): string {
  return taskRange(id).end;
}

/** Parses a task's key; `undefined` for other keys. */
export function parseTaskKey(
  key: string,
): { id: string; part: TaskKeySuffix | "attempt" } | undefined {
  const split = key.lastIndexOf("#");
  if (split < 0 || !key.startsWith(PREFIX.task)) return undefined;
  const part = partNamed(key.slice(split + 1));
  return part && { id: key.slice(PREFIX.task.length, split), part };
}

function partNamed(text: string): TaskKeySuffix | "attempt" | undefined {
  if (text === "spec" || text === "state" || text === "progress" || text === "cancel") return text;
  return /^attempt-\d\d$/.test(text) ? "attempt" : undefined;
}

/** `due/{minute}/{milliseconds}/{id}`: a task that waits for a time. */
export function dueKey(dueAt: number, id: string): string {
  return timedKey("due", dueAt, id);
}

/** All tasks that are due at `now` or before. */
export function dueRange(now: number): KeyRange {
  return timedRange("due", now);
}

/** All tasks that are due after `now` and at `until` or before. */
export function laterDueRange(now: number, until: number): KeyRange {
  return { start: dueRange(now).end, end: dueRange(until).end };
}

/** The time in a due key, in milliseconds since the epoch; `undefined` for other keys. */
export function dueTime(key: string): number | undefined {
  return parseTimedKey("due", key)?.at;
}

/** The id in a due key; `undefined` for other keys. */
export function idOfDueKey(key: string): string | undefined {
  return parseTimedKey("due", key)?.id;
}

/**
 * `deadline/{minute}/{milliseconds}/{id}`: a task to check when the time has passed, because by
 * then it must have started or ended, or its handler must have obeyed a cancellation.
 */
export function deadlineKey(at: number, id: string): string {
  return timedKey("deadline", at, id);
}

/** All deadlines that have passed at `now`. */
export function deadlineRange(now: number): KeyRange {
  return timedRange("deadline", now);
}

/** The time and the id in a deadline key; `undefined` for other keys. */
export function parseDeadlineKey(key: string): { at: number; id: string } | undefined {
  return parseTimedKey("deadline", key);
}

/** Given the key of a deadline, the key for the same task at another time. */
export function deadlineKeyAt(at: number, key: string): string {
  return deadlineKey(at, key.split("/").slice(3).join("/"));
}

/**
 * Three indexes by time, from which findings are computed. `retry` lists tasks by the time of their
 * next attempt after a failure, and `expired` lists expired tasks by the time of their end.
 * `paused` repeats the `retry` entries of paused workflows, which a starting worker wakes.
 *
 * compat(data): older versions, and the removal of tasks after their retention, leave entries
 * behind. The Beat deletes those after an hour.
 */
export type ProblemIndex = "retry" | "paused" | "expired";

/** `{index}/{minute}/{milliseconds}/{id}` */
export function problemKey(index: ProblemIndex, at: number, id: string): string {
  return timedKey(index, at, id);
}

/** The entries after `from`, up to `until`. */
export function problemRange(index: ProblemIndex, from: number, until: number): KeyRange {
  return { start: timedRange(index, from).end, end: timedRange(index, until).end };
}

/**
 * The whole `retry` index. Use it instead of a range from time 0, in which a `PageReader` would
 * need 18 reads to find that there is no entry.
 */
export const RETRY_RANGE: KeyRange = prefixRange(PREFIX.retry);

/** All paused workflows. */
export const PAUSED_RANGE: KeyRange = prefixRange(PREFIX.paused);

/** The time and the id in a key of a {@link ProblemIndex}; `undefined` for other keys. */
export function parseProblemKey(key: string): { at: number; id: string } | undefined {
  return (
    parseTimedKey("retry", key) ?? parseTimedKey("expired", key) ?? parseTimedKey("paused", key)
  );
}

/** Whether the key of an index by time has a marker, so that its task may have steps or signals. */
export function mayHaveSteps(key: string): boolean {
  return HAS_MARKER.test(key);
}

/** A regular expression's character class that matches any marker. */
const MARKER = `[${MARKERS.replace("-", "\\-")}]`;
const HAS_MARKER = new RegExp(`/${MARKER}`);

function timedKey(family: FamilyName, at: number, id: string): string {
  return `${PREFIX[family]}${minuteOf(at)}/${millis(at)}/${id}`;
}

/** The entries of an index by time, from its beginning up to and including `now`. */
function timedRange(family: FamilyName, now: number): KeyRange {
  return { start: PREFIX[family], end: `${PREFIX[family]}${minuteOf(now)}/${millis(now + 1)}/` };
}

function parseTimedKey(family: FamilyName, key: string): { at: number; id: string } | undefined {
  const prefix = PREFIX[family];
  const match = key.startsWith(prefix) && TIME_AND_ID.exec(key.slice(prefix.length));
  return match ? { at: Number(match[1]), id: match[2] as string } : undefined;
}

/** Matches `{minute}/{milliseconds}/{id}`, and captures the milliseconds and the id. */
const TIME_AND_ID = new RegExp(`^\\d{12}/(\\d{13})/${MARKER}?(.+)$`);

/**
 * `hand/{worker}/{batch}`: an in-flight list, which names the tasks that a worker took in one
 * commit, so that they can be requeued if it dies. `batch` numbers the worker's commits.
 */
export function inFlightKey(worker: string, batch: number): string {
  return `${PREFIX.hand}${worker}/${String(batch).padStart(8, "0")}`;
}

/** All in-flight lists of one worker, or of all workers. */
export function inFlightRange(worker?: string): KeyRange {
  return prefixRange(worker === undefined ? PREFIX.hand : `${PREFIX.hand}${worker}/`);
}

/** The worker in the key of an in-flight list; `undefined` for other keys. */
export function workerOfInFlightKey(key: string): string | undefined {
  const parts = key.split("/");
  return parts.length === 3 && parts[0] === "hand" ? parts[1] : undefined;
}

/** The batch number in the key of an in-flight list; `undefined` for other keys. */
export function batchOfInFlightKey(key: string): number | undefined {
  const number = /\/(\d+)$/.exec(key)?.[1];
  return number === undefined ? undefined : Number(number);
}

/** The name in a key of two segments: of a worker, an agent, a queue, a schedule or a limit. */
export function nameOfKey(key: string): string {
  return key.slice(key.indexOf("/") + 1);
}

/** `worker/{worker}`: exists while the worker's lease lives. */
export function workerKey(worker: string): string {
  return `${PREFIX.worker}${worker}`;
}

/** All live workers. */
export const WORKERS_RANGE: KeyRange = prefixRange(PREFIX.worker);

/** `reclaimed/{worker}`: this worker has lost its lease, but still runs tasks with `atMostOnce`. */
export function reclaimedKey(worker: string): string {
  return `${PREFIX.reclaimed}${worker}`;
}

/** The keys of {@link reclaimedKey}. */
export const RECLAIMED_RANGE: KeyRange = prefixRange(PREFIX.reclaimed);

/** `lost/{worker}`: this worker died while it ran tasks. */
export function lostKey(worker: string): string {
  return `${PREFIX.lost}${worker}`;
}

/** All workers that were lost in the last days. */
export const LOST_RANGE: KeyRange = prefixRange(PREFIX.lost);

/** `agent/{name}`: exists while the agent's lease lives. */
export function agentKey(name: string): string {
  return `${PREFIX.agent}${name}`;
}

/** `away/{name}`: an agent of this name was alive, and is not any more. */
export function awayKey(name: string): string {
  return `${PREFIX.away}${name}`;
}

/** All agents that are away. */
export const AWAY_RANGE: KeyRange = prefixRange(PREFIX.away);

/** All live agents. */
export const AGENTS_RANGE: KeyRange = prefixRange(PREFIX.agent);

/**
 * `expire/{minute}/{id}`: an ended task whose retention is over in that minute, so that the Beat
 * removes it. With `#` and a name instead of an id, the entry's value lists several tasks.
 */
export function expireKey(expireAt: number, id: string): string {
  return `${PREFIX.expire}${minuteOf(expireAt)}/${id}`;
}

/** All ended tasks whose minute has passed at `now`. */
export function expireRange(now: number): KeyRange {
  return { start: PREFIX.expire, end: `${PREFIX.expire}${minuteOf(now)}/` };
}

/** All ended tasks whose minute begins in [`fromMs`, `toMs`). Both are whole minutes. */
export function expireBetween(fromMs: number, toMs: number): KeyRange {
  return { start: expireRange(fromMs).end, end: expireRange(toMs).end };
}

/**
 * Splits the `expire/` entries of one minute. With `withSteps`, returns the range of the ids
 * that have a marker; otherwise the two ranges before and after it.
 */
export function expireOf(minuteMs: number, withSteps: boolean): KeyRange[] {
  const { start, end } = expireBetween(minuteMs, minuteMs + 60_000);
  const marked = {
    start: `${start}${MARKERS[0]}`,
    end: prefixRange(`${start}${MARKERS.at(-1)}`).end,
  };
  const before = { start, end: marked.start };
  const after = { start: marked.end, end };
  return withSteps ? [marked] : [before, after];
}

/** The start of the minute in an expire key; `undefined` for other keys. */
export function expireTime(key: string): number | undefined {
  const [, year, month, day, hour, minute] = EXPIRE_KEY.exec(key)?.map(Number) ?? [];
  if (year === undefined || month === undefined) return undefined;
  return Date.UTC(year, month - 1, day, hour, minute);
}

const EXPIRE_KEY = /^expire\/(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)\//;

/** The id in an expire key; `undefined` for other keys. */
export function idOfExpireKey(key: string): string | undefined {
  return EXPIRE_ID.exec(key)?.[1];
}

const EXPIRE_ID = new RegExp(`^expire/\\d{12}/${MARKER}?(.+)$`);

/** `failed/{queue}/{milliseconds}/{id}`: lists a failed task (a dead letter) by its time. */
export function failedKey(queue: string, at: number, id: string): string {
  return `${PREFIX.failed}${queue}/${millis(at)}/${id}`;
}

/** All dead letters of a queue, or of all queues. */
export function failedRange(queue?: string): KeyRange {
  return prefixRange(queue === undefined ? PREFIX.failed : `${PREFIX.failed}${queue}/`);
}

/** Parses a dead letter's key; `undefined` for other keys. */
export function parseFailedKey(key: string): { queue: string; at: number; id: string } | undefined {
  const match = FAILED_KEY.exec(key);
  if (!match) return undefined;
  return { queue: match[1] as string, at: Number(match[2]), id: match[3] as string };
}

const FAILED_KEY = /^failed\/([^/]+)\/(\d{13})\/(.+)$/;

/**
 * `signal/{worker}/{id}`: tells a worker about a task that it runs, such as that it was cancelled.
 * These keys are unrelated to the signals of workflows.
 */
export function signalKey(worker: string, id: string): string {
  return `${PREFIX.signal}${worker}/${id}`;
}

/** The inbox of one worker, or of all workers. */
export function signalRange(worker?: string): KeyRange {
  return prefixRange(worker === undefined ? PREFIX.signal : `${PREFIX.signal}${worker}/`);
}

/** The worker in a signal key; `undefined` for other keys. */
export function workerOfSignalKey(key: string): string | undefined {
  return /^signal\/([^/]+)\/./.exec(key)?.[1];
}

/** The id in a signal key; `undefined` for other keys. */
export function idOfSignalKey(key: string): string | undefined {
  return /^signal\/[^/]+\/(.+)$/.exec(key)?.[1];
}

/** `queue/{queue}`: the settings of a queue; absent while all are at their defaults. */
export function queueKey(queue: string): string {
  return `${PREFIX.queue}${queue}`;
}

/** The paused task types, which hold in all queues. No queue has this name. */
export const PAUSED_TYPES_KEY: string = queueKey("*");

/** The settings of all queues, and {@link PAUSED_TYPES_KEY}. */
export const QUEUES_RANGE: KeyRange = prefixRange(PREFIX.queue);

/** `schedule/{name}`: a schedule with its last and next run. */
export function scheduleKey(name: string): string {
  return `${PREFIX.schedule}${name}`;
}

/** All schedules. */
export const SCHEDULES_RANGE: KeyRange = prefixRange(PREFIX.schedule);

/** Exists while a Beat leads; on its lease. */
export const LEADER_KEY: string = `${PREFIX.beat}leader`;

/** Exists while the Beat is asked to search all tasks for damage. */
export const SCAN_KEY: string = `${PREFIX.beat}scan`;

/** Exists while no new task is accepted, because the store is nearly full. */
export const ADMISSION_KEY: string = `${PREFIX.beat}admission`;

/**
 * `refused/{sequence}`: holds the spec of a task that was enqueued in a user's transaction, if its
 * id turned out to be taken after the commit.
 */
export function refusedDepositKey(sequence: string): string {
  return `${PREFIX.refused}${sequence}`;
}

/** All such specs. */
export const REFUSED_RANGE: KeyRange = prefixRange(PREFIX.refused);

/**
 * `{prefix}~`: the leading Beat writes it regularly, so that watchers of the prefix can tell a
 * quiet store from a dead watch. No id or name begins with `~`.
 */
export function heartbeatKey(prefix: string): string {
  return `${prefix}~`;
}

/** The range of a prefix without its {@link heartbeatKey}, which sorts after all records. */
export function beforeHeartbeat({ start }: KeyRange): KeyRange {
  return { start, end: heartbeatKey(start) };
}

/** Whether a key is one of the leading Beat's {@link heartbeatKey}s. */
export function isHeartbeatKey(key: string): boolean {
  return key.endsWith("/~");
}

/** `202611241406`: a minute of UTC as 12 digits. */
function minuteOf(ms: number): string {
  const minute = Math.floor(ms / 60_000);
  if (minute !== lastMinute.number) {
    const text = new Date(minute * 60_000).toISOString().slice(0, 16).replace(/[-T:]/g, "");
    lastMinute = { number: minute, text };
  }
  return lastMinute.text;
}

/** Cached, because most keys fall into the same minute and formatting a date is slow. */
let lastMinute = { number: 0, text: "197001010000" };

function millis(ms: number): string {
  return String(ms).padStart(13, "0");
}
