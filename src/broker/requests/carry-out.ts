/**
 * A request is an enqueue, signal or cancel that a user's transaction has left for after its
 * commit. This carries out the waiting ones in order. Consecutive ones of one kind that concern
 * different tasks run together, so that they share commits. Enqueues of one id or key share them
 * too; see `shared-commit.ts`.
 *
 * A request that cannot be written now, as when its tenant's key is unavailable, stays. So do later
 * ones for the same id or key, and for a minute those of its transaction. All others go ahead.
 */

import type { Runtime } from "../../base/async/loop.ts";
import type { IdSource } from "../../base/time/ids.ts";
import type { BytesMax } from "../../base/values/payload.ts";
import type { ExtrasFor } from "../../store/extras.ts";
import { pagesOf } from "../../store/range.ts";
import type { Entry, Revision } from "../../store/store.ts";
import { InvalidCommitError, StoreError } from "../../store/store-errors.ts";
import type { EncodedStore, PlainStore } from "../../store/views.ts";
import { explainedIfTooLarge } from "../../task/changes/too-large.ts";
import { claimOf } from "../../task/define/claim.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { PRESUMES_TAGS } from "../../task/enqueue/same-name.ts";
import { parseRequestKey, REQUESTS_RANGE } from "../../task/keys/request-keys.ts";
import { joinedId } from "../../task/read/requested-task.ts";
import { readRecords } from "../../task/read/task-reader.ts";
import type { EnqueueReceipt } from "../enqueue/enqueue.ts";
import { requireStartable } from "../enqueue/signal-or-start.ts";
import type { SpecFacts } from "../enqueue/spec.ts";
import { cancelTask } from "../moves/cancel.ts";
import { type SentSignal, sendSignal, signalOf } from "../moves/signal.ts";
import { Consumption } from "./consumption.ts";
import type { DraftStore } from "./draft-store.ts";
import type { NoteProgress } from "./progress.ts";
import { refuseRequest } from "./refuse-request.ts";
import { type RequestRecord, readRequest } from "./request-record.ts";
import { carryOutTogether, type DraftableRequest, gainsBySharing } from "./shared-commit.ts";
import { subjectsOfRequest, subjectsOfValid } from "./subjects.ts";

const PAGE = 96;
const HOLDS_TRANSACTION_MS = 60_000;

/** What carrying out requests needs. */
export interface RequestDeps extends Runtime {
  readonly store: PlainStore;
  readonly stored: EncodedStore;
  /** Rejects if this process must leave all requests to the workers. */
  requireAble?(): Promise<void>;
  readonly payloadBytesMax: BytesMax;
  readonly nextSequence: IdSource;
  /** Whether this app's definition of a type has tags; `undefined` if it has no definition. */
  hasTags?(name: string): boolean | undefined;
  /** Whether this app's definition of a type has `onFailed`, which may not be published yet. */
  readonly hasHook?: (name: string) => boolean;
  readonly noteProgress?: NoteProgress;
  /** Called when a request is gone. */
  onConsumed?(): void;
  /** Gets the options of each enqueue from SQL, which cannot be warned itself. Never rejects. */
  noteSqlCall?(name: string, options: object): Promise<void>;
  /** Enqueues a checked task. */
  enqueue(
    extras: ExtrasFor,
    task: EnqueueRequest,
    facts: SpecFacts,
    signal?: SentSignal,
    draft?: DraftStore,
  ): Promise<EnqueueReceipt>;
}

interface Planned {
  readonly entry: Entry;
  readonly op?: string;
  readonly at?: number;
  /** The id and the claim that it concerns. */
  readonly subjects: readonly string[];
  run(): Promise<void>;
}

interface PlannedValid extends Planned, DraftableRequest {
  /** Called when it has been carried out. */
  note(): Promise<void>;
}

/** Returns the revision up to which no request is left. Throws the error of one that stays. */
export async function carryOutRequests(deps: RequestDeps, signal: AbortSignal): Promise<Revision> {
  const blocked: Blocked = { failures: [], held: new Set(), cancels: [] };
  let revision = 0;
  for await (const page of pagesOf(deps.store, REQUESTS_RANGE, { limit: PAGE })) {
    revision ||= page.revision;
    await carryOutPage(deps, page.entries, blocked, signal);
    if (signal.aborted) break;
  }
  if (blocked.failures.length > 0) throw blocked.failures[0];
  return revision;
}

/** Carries out these requests in their order. Throws the error of one that stays. */
export async function carryOutEntries(
  deps: RequestDeps,
  entries: readonly Entry[],
  signal: AbortSignal,
): Promise<void> {
  const blocked: Blocked = { failures: [], held: new Set(), cancels: [] };
  for (let from = 0; from < entries.length; from += PAGE) {
    await carryOutPage(deps, entries.slice(from, from + PAGE), blocked, signal);
  }
  if (blocked.failures.length > 0) throw blocked.failures[0];
}

/** The errors of requests that stay, and the subjects and transactions that these block. */
interface Blocked {
  readonly failures: unknown[];
  readonly held: Set<string>;
  /** The tasks of cancels that stay, until their claims are held too. */
  readonly cancels: string[];
}

async function carryOutPage(
  deps: RequestDeps,
  entries: readonly Entry[],
  blocked: Blocked,
  signal: AbortSignal,
): Promise<void> {
  for (let from = 0; from < entries.length && !signal.aborted; ) {
    const stretch = planStretch(deps, entries.slice(from));
    from += stretch.length;
    if (stretch.every(isEnqueue)) await carryOutEnqueues(deps, stretch, blocked, signal);
    else await carryOutEach(deps, stretch, blocked, signal);
  }
}

/**
 * Plans the first requests that are of one kind. Planning gives a task its position in its queue.
 */
function planStretch(deps: RequestDeps, entries: readonly Entry[]): Planned[] {
  const stretch: Planned[] = [];
  for (const entry of entries) {
    const next = planned(deps, entry);
    if (stretch[0] && stretch[0].op !== next.op) break;
    stretch.push(next);
  }
  return stretch;
}

function isEnqueue(request: Planned): request is PlannedValid {
  return request.op === "enqueue";
}

async function carryOutEnqueues(
  deps: RequestDeps,
  requests: readonly PlannedValid[],
  blocked: Blocked,
  signal: AbortSignal,
): Promise<void> {
  let rest = requests;
  for (let alone = 1; blocked.failures.length === 0 && !signal.aborted && gainsBySharing(rest); ) {
    const done = await carryOutTogether(deps.store, rest).catch(() => undefined);
    // Fall back to single commits, so that only the affected requests get the error.
    if (!done) break;
    await Promise.all(done.map(({ note }) => note().then(deps.onConsumed)));
    rest = rest.filter((request) => !done.includes(request));
    if (done.length > 0) continue;
    // The first one may have to be refused. If many do, drafts are tried less and less often.
    await carryOutEach(deps, rest.slice(0, alone), blocked, signal);
    rest = rest.slice(alone);
    alone *= 2;
  }
  await carryOutEach(deps, rest, blocked, signal);
}

/** Carries out requests of one kind, each with commits of its own. */
async function carryOutEach(
  deps: RequestDeps,
  requests: readonly Planned[],
  { failures, held, cancels }: Blocked,
  signal: AbortSignal,
): Promise<void> {
  const running: Promise<void>[] = [];
  const busy = new Set<string>();
  const settle = () => Promise.all(running.splice(0)).then(() => busy.clear());
  for (const { entry, op, at = 0, subjects: given, run } of requests) {
    if (signal.aborted) break;
    // An enqueue that joined such a task by its key would be cancelled with it.
    for (const id of op === "cancel" ? [] : cancels.splice(0)) {
      const { task } = await readRecords(deps.stored, id);
      held.add((task && claimOf(task.spec)) ?? id);
    }
    const isChange = op === "signal" || op === "cancel";
    const subjects = isChange ? [await joinedId(deps.store, given[0] as string)] : given;
    if (subjects.some((each) => busy.has(each))) await settle();
    for (const each of subjects) busy.add(each);
    const isRecent = deps.clock.now() < at + HOLDS_TRANSACTION_MS;
    const all = isRecent ? [...subjects, `#${parseRequestKey(entry.key).transaction}`] : subjects;
    const hold = (error?: unknown) => {
      for (const each of all) held.add(each);
      if (op === "cancel") cancels.push(...subjects);
      failures[0] ??= error;
    };
    if (all.some((each) => held.has(each))) hold();
    else running.push(run().then(deps.onConsumed, hold));
  }
  await settle();
}

function planned(deps: RequestDeps, entry: Entry): Planned | PlannedValid {
  const facts = { createdAt: deps.clock.now(), sequence: deps.nextSequence() };
  const refuse = (reason: unknown) => refuseRequest(deps.store, entry, reason, facts, deps.hasHook);
  try {
    const request = readRequest(entry, deps.payloadBytesMax);
    const { op, id, at, task } = request;
    /** Returns false if the request was gone when the operation failed. */
    const runOn = async (draft?: DraftStore) => {
      const consumption = new Consumption(entry, task && { id, at: requestedAt(request) });
      try {
        const target = await perform(deps, request, facts.sequence, consumption.extras, draft);
        await consumption.finish(draft ?? deps.store, target);
      } catch (error) {
        if (consumption.isDone) return false;
        if (draft || isTransient(error)) throw error;
        await refuse(explainedIfTooLarge(error));
      }
      return true;
    };
    const note = async () => {
      await deps.noteProgress?.(entry.key, at);
      if (task && request.given) await deps.noteSqlCall?.(task.name, request.given);
    };
    const run = async () => {
      if (await runOn()) await note();
    };
    return { entry, op, at, run, runOn, note, subjects: [id, ...subjectsOfValid(request).claims] };
  } catch (error) {
    return { entry, subjects: subjectsOfRequest(entry).ids, run: () => refuse(error) };
  }
}

/** Runs the ordinary operation; returns the id of its task. */
async function perform(
  deps: RequestDeps,
  request: RequestRecord,
  sequence: string,
  extras: ExtrasFor,
  draft: DraftStore | undefined,
): Promise<string> {
  const { store, clock } = deps;
  const { task, signal, value, options = {} } = request;
  // The value was checked before, and may still be encoded.
  const sent =
    signal === undefined
      ? undefined
      : { ...signalOf(signal, undefined, options, deps.payloadBytesMax), value };
  if (task) {
    // The periods of a debounce and a throttle begin now; other times count from the call.
    const hasPeriod = task.claim !== undefined && task.claim.kind !== "unique";
    const createdAt = hasPeriod ? clock.now() : Math.min(request.at, clock.now());
    // Until the type is published, a process that lacks it must refuse what its workers might.
    const presumes = deps.hasTags?.(task.name) ?? task.options.settings.byName !== undefined;
    const settings = { ...task.options.settings, [PRESUMES_TAGS]: presumes };
    const named = { ...task, options: { ...task.options, settings, id: request.id } };
    if (sent) requireStartable(task);
    const first = sent && { ...sent, starts: true as const };
    const facts = { createdAt, sequence, requestedAt: requestedAt(request) };
    return (await deps.enqueue(extras, named, facts, first, draft)).id;
  }
  const id = await joinedId(store, request.id);
  if (sent) await sendSignal(store, clock, deps.nextSequence, id, sent, extras(id));
  else await cancelTask(store, { clock, extras: extras(id) }, id, options, undefined, true);
  return id;
}

/** Since when the id refers to this request's task; 0 for a generated id, which has no other. */
function requestedAt({ task, at }: RequestRecord): number {
  return task?.options.id === undefined ? 0 : at;
}

/** Whether the error is transient, so the request stays. `TASK_RUNNING`: its task kept changing. */
function isTransient(error: unknown): boolean {
  if (error instanceof StoreError) return !(error instanceof InvalidCommitError);
  return ["SCHEMA_VERSION", "TASK_RUNNING"].includes(Object(error).code);
}
