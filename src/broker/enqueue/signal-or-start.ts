/**
 * Implements `signalOrStart`, which sends a signal to the task with a given id, and first creates
 * that task if it does not exist, or restarts it if it has ended but not failed. One part does
 * both. If the task changes between the read and the commit, the call starts over. Every such
 * signal is recorded with an id, so a repetition after a lost response sends nothing.
 *
 * A task may end before it reads the signal, and must then start again. For that, the part also
 * writes two keys:
 *
 * - The task's "start key" has the input of this call. A run that uses signals can end only if that
 *   key is unchanged, so its worker notices a late signal and restarts the task
 *   (`worker/run/end-with-signals.ts`).
 * - For other runs, a deadline entry makes the Beat check the task and restart it
 *   (`beat/unread-signals.ts`).
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import type { Clock } from "../../base/time/clock.ts";
import { type BytesMax, PayloadTooLargeError } from "../../base/values/payload.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { commitWith } from "../../store/extras.ts";
import { type AllLimits, limitsOf, partBytes } from "../../store/limits.ts";
import { keyAbsent, keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import { taskAsRead } from "../../task/changes/change.ts";
import { LoopHold } from "../../task/changes/loop-hold.ts";
import { cancelsHolder } from "../../task/define/claim.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { beingRemovedError, requireNotCancelling } from "../../task/enqueue/cancelling.ts";
import { idTakenError, tagMismatchById } from "../../task/enqueue/join-check.ts";
import { TaskEndedError, TaskHasParentError, TaskNotFoundError } from "../../task/failure.ts";
import { ADMISSION_KEY, taskKey } from "../../task/keys/keyspace.ts";
import { signalCheckKey, startKey } from "../../task/keys/signal-keys.ts";
import {
  isBeingRemoved,
  readRecords,
  type StoredTask,
  type TaskRecords,
} from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { StartRecord } from "../../task/records/signal-records.ts";
import { isFinal } from "../../task/records/state.ts";
import { formatOf, WITH_STEPS } from "../../task/records/task-format.ts";
import { removeWorkflow } from "../../task/removal/remove-task.ts";
import { readStartSignals, type StartSignals } from "../../task/steps/unread-signals.ts";
import { withoutInheritedPermits } from "../moves/change-spec.ts";
import { requireKeyFree } from "../moves/claim-holder.ts";
import { inputByName, keepsLimits } from "../moves/new-input.ts";
import {
  keyOfSent,
  readSentAfterPurge,
  type SentSignal,
  signalOf,
  signalWrites,
} from "../moves/signal.ts";
import { beginRun } from "../retry/begin-run.ts";
import type { RunCause } from "../retry/next-run.ts";
import { type EnqueueExtras, type EnqueueReceipt, enqueuePart, nearlyFull } from "./enqueue.ts";

/** How long after the call the Beat first checks whether the signal was read. */
const FIRST_CHECK_MS = 1_000;

/**
 * Validates the signal of a request, if it has one. `defaultId` becomes the signal's id unless the
 * caller has given one.
 *
 * @throws InvalidOptionsError, NotJsonError or PayloadTooLargeError.
 */
export function signalIn(
  request: EnqueueRequest,
  defaultId: string,
  bytesMax: BytesMax,
): SentSignal | undefined {
  if (!request.signal) return undefined;
  requireStartable(request);
  const { signal, value, id = defaultId } = request.signal;
  return { ...signalOf(signal, value, { id }, bytesMax), starts: true };
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) with throttle, debounce or replace. */
export function requireStartable({ name, claim }: EnqueueRequest): void {
  if (cancelsHolder(claim)) {
    throw new InvalidOptionsError(
      `signalOrStart cannot be used with unique.replace (task ${name}), because it signals the ` +
        "task that replace would cancel. Pass unique: false, or a key without replace.",
    );
  }
  if (claim && claim.kind !== "unique") {
    throw new InvalidOptionsError(
      `signalOrStart cannot be used with ${claim.kind} (task ${name}), because it must be able ` +
        `to start the task at any time. Remove ${claim.kind}.`,
    );
  }
}

/** `spec` describes the task that the call would create; see `BaseTask.signalOrStart`. */
export async function signalOrStart(
  store: Store,
  clock: Clock,
  spec: SpecRecord,
  signal: SentSignal,
  { withEffect, layoutCheck, isAdmitted = false }: EnqueueExtras,
): Promise<EnqueueReceipt> {
  const { id } = spec;
  const sentKey = keyOfSent(id, signal);
  // A task that loops with `again()` may change faster than this can read and commit. After
  // repeated conflicts, which `lost` counts, `hold` makes its worker pause between two rounds.
  await using hold = new LoopHold(store, id);
  const trySend = async () => {
    const read = await readRecords(store, id);
    const { task } = read;
    // The removal has already deleted some of its signals, and the records of their ids.
    if (task && isBeingRemoved(task)) throw beingRemovedError(id);
    if (task) await requireAddressee(store, spec, task);
    const alreadySent = await readSentAfterPurge(store, sentKey, task?.spec);
    // This signal id was accepted before, by this task and not by a removed one with the same id.
    if (task && alreadySent && alreadySent.modRevision >= task.createRevision) {
      return { id, revision: alreadySent.modRevision, created: false };
    }
    if (task) requireNotCancelling(task, "Send the signal again when it has ended.");
    const state = currentState(task?.spec ?? spec, task?.state);
    const created = !task || isFinal(state.state);
    const base = created
      ? await startPart(store, clock, spec, read, isAdmitted)
      : { guards: taskAsRead(read), writes: [] };
    if (!base) return AGAIN;
    const at = clock.now();
    const sequence = spec.sequence as string;
    const part: Part = {
      guards: [...base.guards, keyUnchanged(sentKey, alreadySent?.modRevision ?? 0)],
      writes: [
        ...base.writes,
        ...signalWrites(read, state, signal, { at, sequence }).writes,
        put(startKey(id), WITH_STEPS.encode(startRecord(spec, at))),
        put(signalCheckKey(id, at, FIRST_CHECK_MS), new Uint8Array()),
      ],
      witness: sentKey,
    };
    requireFits(id, part, limitsOf(store));
    const deletion = withEffect?.(id);
    const [result] = await commitWith(store, [part], deletion, task ? undefined : layoutCheck());
    if (result?.applied) {
      if (task && created) publish("etask:task:restarted", { id, name: spec.name, by: "caller" });
      return { id, revision: result.revision, created };
    }
    if (task) await hold.lost(task.spec);
    return AGAIN;
  };
  const busy = `Task ${id} kept changing, so signal ${signal.name} was not sent. Try again later.`;
  return await untilHeld(trySend, () => new StoreBusyError(busy));
}

/** Throws unless the existing task is a top-level task with the name and tags of the call. */
async function requireAddressee(store: Store, spec: SpecRecord, { spec: existing }: StoredTask) {
  if (existing.name !== spec.name) throw idTakenError(spec, existing.name);
  if (existing.parent) throw new TaskHasParentError(existing.id, existing.parent.id);
  const mismatch = await tagMismatchById(store, spec, existing);
  if (mismatch) throw mismatch;
}

/** Builds the part that creates or restarts the task; `undefined` if it has to be read again. */
async function startPart(
  store: Store,
  clock: Clock,
  call: SpecRecord,
  read: TaskRecords,
  isAdmitted: boolean,
): Promise<Part | undefined> {
  const { id, task } = read;
  if (task?.state?.state === "failed") {
    throw new TaskEndedError(
      `Task ${id} has failed, and signalOrStart does not replace a failed task. The signal was ` +
        `not sent. Run etask tasks why ${id}, then retry or remove the task.`,
    );
  }
  if (!isAdmitted && (await store.get(ADMISSION_KEY))) throw nearlyFull(id);
  const signals = await readStartSignals(store, id);
  if (task) return restartPart(store, clock, task, call, signals.read);
  // A removed task with this id may have left signals behind. The new task counts them as read.
  const spec = { ...call, signalsRead: signals.read + signals.unread };
  const uniqueKeyIsFree = await requireKeyFree(store, spec, clock.now());
  const idIsFree = keyAbsent(taskKey(id, "spec"));
  const noNewSignal = keyUnchanged(startKey(id), signals.revision);
  const hasSpace = isAdmitted ? [] : [keyAbsent(ADMISSION_KEY)];
  return {
    guards: [idIsFree, ...hasSpace, noNewSignal, ...uniqueKeyIsFree],
    writes: enqueuePart(spec, formatOf(spec).encode(spec)).writes,
  };
}

async function restartPart(
  store: Store,
  clock: Clock,
  task: StoredTask,
  call: SpecRecord,
  signalsRead: number,
): Promise<Part | undefined> {
  const restart = { is: "restart", signalsRead, call } as const;
  try {
    return await beginRun(store, task, restart, { clock, sequence: call.sequence as string });
  } catch (error) {
    if (!(error instanceof TaskNotFoundError)) throw error;
    // compat(data): a release before 0.5.0 has begun to remove it, without hiding it.
    await removeWorkflow(store, task);
    return undefined;
  }
}

/**
 * Describes the restart of a task that has ended with unread signals, for its worker or the Beat.
 * The new run gets the input of the last `signalOrStart` call.
 */
export async function restartFor(
  store: Store,
  spec: SpecRecord,
  { call = {}, read: signalsRead }: StartSignals,
): Promise<RunCause> {
  const { value, limits, agent } = call;
  // Limits may depend on the input. The call has none if its producer lacked the task's definition.
  // compat(data): nor has a call from before 0.5.0. `inputByName` then leaves them to the worker,
  // and it keeps limits that the first enqueue passed as options.
  const areLimitsMissing =
    limits === undefined && withoutInheritedPermits(spec).limits !== undefined;
  const usesLimitsOfCall = !areLimitsMissing && !keepsLimits(spec);
  const input = usesLimitsOfCall ? { value, limits } : await inputByName(store, spec, value);
  return { is: "restart", input: { ...input, agent }, signalsRead };
}

/** The value of the start key: the call's input, and the limits and agent computed from it. */
function startRecord(spec: SpecRecord, at: number): StartRecord {
  const { input: value, limits, agent, byName, limitsGiven } = spec;
  const areLimitsFromInput = limits && !byName && !limitsGiven;
  return { value, at, ...(areLimitsFromInput && { limits }), ...(agent && { agent }) };
}

/** Room that is kept free in the commit, for the guards and writes that are added later. */
const EXTRAS_BYTES = 110_720;

function requireFits(id: string, part: Part, { commitBytesMax }: AllLimits): void {
  const bytes = partBytes(part);
  const bytesMax = commitBytesMax - EXTRAS_BYTES;
  if (bytes <= bytesMax) return;
  throw new PayloadTooLargeError(
    `signalOrStart for task ${id} would write ${bytes} bytes; the limit is ${bytesMax}. A ` +
      "start stores the signal, and the input twice. Pass a reference to large data instead.",
  );
}
