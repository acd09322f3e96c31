import {
  del,
  type Guard,
  keyAbsent,
  keyUnchanged,
  type Part,
  put,
  type Write,
} from "../../store/part.ts";
import type { Entry, PartResult, Revision } from "../../store/store.ts";
import type { Attempt, LentPermit } from "../../task/attempts/attempt.ts";
import { inFlightKey, queueKey, taskKey } from "../../task/keys/keyspace.ts";
import { subqueueRange } from "../../task/keys/limit-keys.ts";
import {
  levelOf,
  type ReadyPosition,
  readyLevel,
  readyOrder,
  sequenceFloor,
} from "../../task/keys/ready-keys.ts";
import { lentKey, NO_TASKS, refusedKey } from "../../task/processes/stopping-key.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { hasBegun } from "../../task/records/current.ts";
import { decodeState } from "../../task/records/decode.ts";
import { decodePermit } from "../../task/records/decode-limit.ts";
import { openLimits } from "../../task/records/index-entries.ts";
import type { LimitKind } from "../../task/records/limit-record.ts";
import { NEVER_TAKEN, toRunning } from "../../task/records/next-state.ts";
import {
  countsOf,
  encodeRecord,
  type InFlightRecord,
  type ReadyRecord,
} from "../../task/records/records.ts";
import type { RunningState } from "../../task/records/state-record.ts";
import { formatOf, type TaskFormat } from "../../task/records/task-format.ts";
import { stopKeysOf } from "../../task/steps/above.ts";
import type { Waiter } from "../limits/budget.ts";
import type { Permits } from "../limits/permit-cache.ts";

/**
 * The value of `hand/{worker}/permits`, in a format that older versions cannot read: they would
 * delete the entry without checking permits; compat(data).
 */
const LENDS = formatOf({ limits: [] }).encode(NO_TASKS);

/** A parsed entry of the ready index. */
export interface ReadyEntry {
  readonly key: string;
  readonly modRevision: Revision;
  readonly record: ReadyRecord;
  /** The size of the entry: about that of the task's spec, if that is small. */
  readonly bytes: number;
  /** The position in the key. */
  readonly position: ReadyPosition;
  /** The permits that the task gets. Required for every task that waits in a subqueue. */
  readonly permits?: Permits;
}

/** Whether the task has missed its start deadline, so that Beat has to end it. */
export function isTooLate({ record }: ReadyEntry, now: number): boolean {
  const expiresAt = record.spec?.expiresAt ?? record.expiresAt;
  return expiresAt !== undefined && expiresAt <= now && !hasBegun(record);
}

/** Whether a picked task has a rate limit or a budget, and so must begin by a certain time. */
export function hasDatedStart({ permits }: ReadyEntry): boolean {
  return permits?.startBy !== undefined || permits?.costs !== undefined;
}

/** Whether a worker may give the task back while it runs, when its host has no more headroom. */
export function isPreemptible({ preempt, spec }: ReadyRecord): boolean {
  return (spec?.preempt ?? preempt) === true;
}

/** Whether a task is idle work, to be given back when others need its resources. */
export function givesBack({ position, record }: Pick<ReadyEntry, "position" | "record">): boolean {
  return position.idle === true && isPreemptible(record);
}

/** A task's rank among those that wait for a budget. `count` orders those of one millisecond. */
export function waiterOf({ key, record }: ReadyEntry, now: number, count = 0): Waiter {
  const since = `${sequenceFloor(now)}${String(count).padStart(16, "0")}`;
  return {
    id: record.id,
    line: subqueueRange(key).start,
    rank: readyLevel(readyOrder(key)) + since,
  };
}

/** The worker that takes tasks, and its guards. */
export interface TakerFacts {
  readonly worker: string;
  readonly release?: string | undefined;
  readonly alive: Guard;
  /** Set if the take also records that a task with `atMostOnce` has begun: the state's `began`. */
  readonly began?: number;
  /** The revision of a queue's settings as the worker knows them; 0 without a record. */
  settingsRevision(queue: string): Revision;
  /**
   * Revision of the worker's `refused` key, which voids late copies of earlier takes; see
   * `refused-takes.ts`. Absent if something else voids late copies of this take.
   */
  readonly refusedAt?: Revision;
}

/**
 * A task whose take was refused, and which needs more than to be forgotten: it still waits, or a
 * copy of the take may have left permits behind.
 */
export interface HeldBack {
  readonly entry: ReadyEntry;
  /** Its entry is unchanged: another guard failed. */
  readonly waits: boolean;
  /** An answer was lost, so there may be another copy of its take. */
  readonly wasResent: boolean;
  /** It has limits and its take was sent again, so an earlier copy may have got permits. */
  readonly mayHavePermits: boolean;
  /** The present settings of the queue. */
  readonly settings: Entry | undefined;
  /** The revision of the refused commit. */
  readonly revision: Revision;
  /** The key saying that a task above it has ended or is being cancelled; see `over.ts`. */
  readonly over: Entry | undefined;
  /** The present revision of the worker's `refused` key; 0 if it was not read. */
  readonly refusedAt: Revision;
}

/** Whether another copy of a refused take may be applied unseen; see `refused-takes.ts`. */
export function mayPass({ entry, over, mayHavePermits }: HeldBack): boolean {
  return entry.permits !== undefined || over !== undefined || mayHavePermits;
}

/** The parts of a batch, and the functions that interpret their results. */
export interface TakeBatch {
  readonly parts: readonly Part[];
  /** The attempts that the worker now holds. */
  attempts(results: readonly PartResult[]): Attempt[];
  /** Refused tasks that the worker has to check; those that wait can be taken after that. */
  heldBack(results: readonly PartResult[]): HeldBack[];
  /** The attempt of this batch at a task, if the task's state belongs to it. */
  attemptIn(entry: ReadyEntry, state: Entry | undefined): Attempt | undefined;
  /** Whether this batch wrote a permit for a task. */
  wrote(entry: ReadyEntry, permit: Entry): boolean;
}

/**
 * Takes ready tasks for a worker, each by a part of its own: it deletes the ready entry, makes the
 * state `running`, and counts the attempt. One more part writes the batch's in-flight list
 * (`hand/`), so that a rescuer finds the tasks of this worker. All tasks of a batch have the same
 * format ({@link takenTogether}), because a worker that may rescue some of them may not be allowed
 * to touch others.
 *
 * The guards are the ready entry as it was read, the worker's live session, the queue's settings as
 * the worker knows them and, for a step, that no task above it has ended. So a worker without a
 * session takes nothing, `hand/{worker}/` is complete once the worker's key is gone, and after the
 * revision of a pause, or of the end of a tree, none of the tasks concerned is taken. The state
 * needs no guard of its own: every part that changes it while the task waits also deletes or
 * rewrites the ready entry.
 */
export function takeBatch(
  taker: TakerFacts,
  batch: number,
  entries: readonly ReadyEntry[],
  at: number,
): TakeBatch {
  const format = formatIn(entries[0]);
  const fresh = running(freshState(taker, batch, at), format);
  const states = entries.map((entry) => {
    const state = entry.record.attempt === undefined ? fresh.state : stateAgain(fresh.state, entry);
    const { costs } = entry.permits ?? {};
    const charged = costs ? toRunning(state, at, { paid: costs.paid }) : state;
    const permitted = withPermits(charged, entry);
    return permitted === fresh.state ? fresh : running(permitted, format);
  });
  const inFlight = {
    guards: [taker.alive, keyAbsent(inFlightKey(taker.worker, batch))],
    writes: [put(inFlightKey(taker.worker, batch), format.encode(inFlightOf(entries)))],
    witness: inFlightKey(taker.worker, batch),
  };
  const isLent = ({ permits }: ReadyEntry) => permits?.wanted.some(({ lentFor }) => lentFor);
  if (entries.some(isLent)) inFlight.writes.push(put(lentKey(taker.worker), LENDS));
  const settings = entries.map(({ position }) => taker.settingsRevision(position.queue));
  const { refusedAt } = taker;
  const refused =
    refusedAt === undefined ? [] : [keyUnchanged(refusedKey(taker.worker), refusedAt)];
  const sameSettings = settingsGuards(taker);
  const takes = entries.map((entry, index) =>
    takePart(taker, entry, states[index] as Running, sameSettings(entry.position.queue), refused),
  );
  return {
    parts: [inFlight, ...takes],
    attempts: (results) =>
      entries.flatMap((entry, index) => {
        const result = results[index + 1];
        const state = states[index]?.state;
        return result?.applied && state ? [attemptOf(entry, state, result.revision)] : [];
      }),
    attemptIn: (entry, found) => {
      const state = found && readOr(found, decodeState);
      const isOurs = state?.worker === taker.worker && state.hand === batch;
      return isOurs && state.state === "running"
        ? attemptOf(entry, state, found?.modRevision ?? 0)
        : undefined;
    },
    wrote: (entry, permit) => isWrittenBy(taker.worker, batch, entry, permit),
    heldBack: (results) =>
      entries.flatMap((entry, index) => {
        const { applied, reads = [], revision = 0, resent } = results[index + 1] ?? {};
        if (applied) return [];
        const [ready, found, voided, ...ends] = reads;
        const waits = applied === false && ready?.modRevision === entry.modRevision;
        const over = ends.find((end) => end !== undefined);
        const held =
          (found?.modRevision ?? 0) !== settings[index] ||
          entry.permits !== undefined ||
          over !== undefined ||
          (voided?.modRevision ?? refusedAt) !== refusedAt;
        const now = { settings: found, revision, over, refusedAt: voided?.modRevision ?? 0 };
        const wasResent = resent === true;
        const mayHavePermits = wasResent && entry.record.limits !== undefined;
        return (waits && held) || mayHavePermits
          ? [{ entry, waits, wasResent, mayHavePermits, ...now }]
          : [];
      }),
  };
}

function isWrittenBy(worker: string, batch: number, entry: ReadyEntry, permit: Entry): boolean {
  const record = readOr(permit, decodePermit);
  if (record?.worker !== worker) return false;
  if (record.at === undefined) return record.hand === batch;
  // The permit of a start names no batch.
  return record.id === entry.record.id && record.at === entry.permits?.startBy;
}

/**
 * Splits tasks into batches that can each be one commit; usually one batch holds all. Its tasks
 * have one format. A worker whose view is behind may give a task the permit that another one has
 * kept; these go apart, because a commit whose parts write the same key is refused as a whole.
 *
 * Tasks that are taken ahead start batch by batch, so no task goes into an earlier batch than one
 * of a higher priority.
 */
export function takenTogether<Taken extends { readonly entry: ReadyEntry }>(
  taken: readonly Taken[],
): (readonly Taken[])[] {
  const format = formatIn(taken[0]?.entry);
  const batch: Taken[] = [];
  const rest: Taken[] = [];
  for (const each of taken) {
    const { entry } = each;
    const clashes = (other: Taken) =>
      namesKept(entry, other.entry) || namesKept(other.entry, entry);
    const fits = formatIn(entry) === format && !(entry.record.limits && batch.some(clashes));
    const passes = rest[0] && levelOf(rest[0].entry.position) < levelOf(entry.position);
    (fits && !passes ? batch : rest).push(each);
  }
  return rest.length === 0 ? [taken] : [batch, ...takenTogether(rest)];
}

/** Whether the take of a task reads or writes a permit that `keeper` has kept. */
function namesKept({ record, permits }: ReadyEntry, keeper: ReadyEntry): boolean {
  const { kept } = keeper.record;
  if (!kept) return false;
  const named = [...(permits?.wanted ?? NONE), ...(permits?.guards ?? NONE)].map(({ key }) => key);
  return [...named, ...(record.kept ?? NONE)].some((key) => kept.includes(key));
}

function formatIn(entry: ReadyEntry | undefined): TaskFormat {
  return formatOf(entry?.record ?? {}, entry?.record);
}

function attemptOf(
  { record, position, bytes, permits }: ReadyEntry,
  state: RunningState,
  fence: Revision,
): Attempt {
  const { id } = record;
  if (!permits) return { id, fence, state, ready: record, position, bytes };
  const { startBy = Number.POSITIVE_INFINITY, wanted, costs } = permits;
  const by = Math.min(startBy, costs?.startBy ?? startBy);
  const attempt = {
    id,
    fence,
    state,
    ready: record,
    position,
    bytes,
    lent: lentBy(permits, fence),
    ...(costs && { costs }),
  };
  if (!Number.isFinite(by)) return attempt;
  const starts = wanted.filter(({ kind }) => kind === "starts").map(({ key }) => key);
  return { ...attempt, start: { by, permits: starts } };
}

/** The permits that a worker lends to a task taken at `fence`. */
function lentBy({ wanted, lent }: Permits, fence: Revision): readonly LentPermit[] {
  if (wanted.length === 0) return lent;
  const more = wanted.flatMap(({ key, number, lentFor }): LentPermit | readonly never[] =>
    lentFor ? { key, number, limit: lentFor, revision: fence } : NONE,
  );
  return [...lent, ...more];
}

function inFlightOf(entries: readonly ReadyEntry[]): InFlightRecord {
  const queues = new Map<string, string[]>();
  for (const { position, record } of entries) {
    const ids = queues.get(position.queue) ?? [];
    ids.push(record.id);
    queues.set(position.queue, ids);
  }
  return { queues: Object.fromEntries(queues) };
}

/** The state of a taken task, and its record, which most tasks of a batch share. */
interface Running {
  readonly state: RunningState;
  readonly record: Uint8Array;
}

function running(state: RunningState, format: TaskFormat): Running {
  return { state, record: format.encode(state) };
}

/** The state of a task that is taken for the first time. Its position is that of its spec. */
function freshState(taker: TakerFacts, hand: number, at: number): RunningState {
  const { worker, release, began } = taker;
  return toRunning(NEVER_TAKEN, at, { attempt: 1, worker, hand, takenAt: at, began, release });
}

/** The state of any other task, with its counts and its position. */
function stateAgain(fresh: RunningState, { record, position }: ReadyEntry): RunningState {
  const counts = countsOf(record);
  const own = { attempt: counts.attempt + 1, reserved: record.reserved };
  return toRunning(fresh, fresh.at, Object.assign(counts, own, position));
}

/** The state with the permits that the task gets. */
function withPermits(state: RunningState, { record, permits }: ReadyEntry): RunningState {
  if (record.limits === undefined) return state;
  if (!permits && openLimits(record, record).some(({ kind }) => kind !== "ready")) {
    throw new Error(`Task ${record.id} must not be taken without permits.`);
  }
  const running = keysOf(permits, "running");
  const kept = keysOf(permits, "unfinished");
  if (!running && !kept) return state;
  return toRunning(state, state.at, { permits: running, kept: kept ?? state.kept });
}

function keysOf(permits: Permits | undefined, kind: LimitKind): readonly string[] | undefined {
  let keys: string[] | undefined;
  for (const wanted of permits?.wanted ?? NONE) {
    if (wanted.kind !== kind || wanted.lentFor) continue;
    if (keys) keys.push(wanted.key);
    else keys = [wanted.key];
  }
  return keys;
}

const NONE: readonly never[] = [];

/** The tasks of a queue share one guard, so that its key is built and hashed only once. */
function settingsGuards(taker: TakerFacts): (queue: string) => Guard {
  const guards = new Map<string, Guard>();
  return (queue) => {
    const guard = guards.get(queue) ?? keyUnchanged(queueKey(queue), taker.settingsRevision(queue));
    guards.set(queue, guard);
    return guard;
  };
}

function takePart(
  taker: TakerFacts,
  entry: ReadyEntry,
  { record: state, state: { hand } }: Running,
  sameSettings: Guard,
  refused: readonly Guard[],
): Part {
  const { key, modRevision, record } = entry;
  const stateKey = taskKey(record.id, "state");
  const settingsKey = sameSettings.key;
  const guards = [taker.alive, keyUnchanged(key, modRevision), sameSettings];
  const writes = [del(key), put(stateKey, state)];
  if (record.limits) addPermits(guards, writes, entry, { worker: taker.worker, hand });
  if (record.parent || entry.permits) guards.push(...refused);
  if (!record.parent) return { guards, writes, otherwise: [key, settingsKey], witness: stateKey };
  const ends = stopKeysOf(record);
  for (const end of ends) guards.push(keyAbsent(end));
  const otherwise = [key, settingsKey, refusedKey(taker.worker), ...ends];
  return { guards, writes, otherwise, witness: stateKey };
}

/**
 * Adds the guards and writes for the permits of a task with limits. If they cause a refusal,
 * `refused-takes.ts` finds out.
 */
function addPermits(
  guards: Guard[],
  writes: Write[],
  entry: ReadyEntry,
  { worker, hand }: { readonly worker: string; readonly hand: number | undefined },
): void {
  const { permits } = entry;
  const { id, kept = NONE } = entry.record;
  const { encodePermit } = formatIn(entry);
  // Permits that the task has kept now name this worker.
  for (const key of kept) writes.push(put(key, encodePermit({ id, worker, hand })));
  if (!permits) return;
  for (const guard of permits.guards) guards.push(guard);
  const preempt = givesBack(entry) && { preempt: true };
  for (const { key, revision, startRecord, lentFor, kind } of permits.wanted) {
    guards.push(keyUnchanged(key, revision));
    const own = lentFor ? { worker } : { id, worker, ...(kind === "running" && preempt) };
    // No state lists a start or a permit of the worker, so all versions may read those.
    const encode = startRecord || lentFor ? encodeRecord : encodePermit;
    writes.push(put(key, encode(startRecord ? { ...own, ...startRecord } : { ...own, hand })));
  }
}
