/**
 * Reads and writes the record that an agent has accepted a task's call: `accepted/{agent}/{id}`.
 * The record keeps a method from running twice when a worker, an agent or the connection between
 * them is lost.
 *
 * The normal case is:
 *
 * 1. A worker takes the task, and *offers* the call to the agent.
 * 2. The agent writes the record ({@link acceptCall}), and only then begins the method.
 * 3. The worker gets the result, and the commit of the attempt's outcome deletes the record.
 *
 * If that last commit does not come at once, the agent stores how the method ended in the record's
 * `end` ({@link storeEnd}), for the next worker to read. If the agent is gone, a worker or the Beat
 * stores that the call is lost ({@link judgeCall}); a result that arrives later replaces that.
 * While the record has no `end`, the task still counts against its limits.
 *
 * The agent's write applies only while the attempt still holds the task and its worker is alive. A
 * worker that requeues the task does so only if the record is as it last read it. A process that
 * rescues a dead worker's tasks lists the records only after that worker is gone. So either the
 * agent is refused and does not begin, or whoever would requeue the task sees the record.
 * `test/system/protocols` checks this protocol state by state.
 *
 * A record is about one `call` (a digest of method and input) in one `edition` of the task: one
 * run, which ends with a manual retry, `again()`, or reuse of the id. Within that edition,
 * `outcomes` numbers the attempts, without those whose worker was lost.
 */
import { createHash } from "node:crypto";
import type { Runtime } from "../../base/async/loop.ts";
import { commitUntilKnown, commitWhileWanted } from "../../coordination/commit-until-known.ts";
import { listAll } from "../../coordination/follower.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import {
  del,
  type Guard,
  keyAbsent,
  keyPresent,
  keyUnchanged,
  type Part,
  put,
} from "../../store/part.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import {
  acceptanceKey,
  acceptancesRange,
  expectedKey,
  parseAcceptanceKey,
  restartKey,
} from "../keys/call-keys.ts";
import { agentKey, taskKey, workerKey } from "../keys/keyspace.ts";
import { drainKey } from "../keys/node-keys.ts";
import { readOr } from "../read/task-reader.ts";
import type { AcceptanceRecord, CallLoss, MethodEnd } from "../records/process-records.ts";
import { decodeAcceptance, decodeAgent, decodeRestart } from "../records/process-records.ts";
import { encodeRecord } from "../records/records.ts";

export type { AcceptanceRecord, CallLoss, LogTail, MethodEnd } from "../records/process-records.ts";

/** A decoded record, with its agent, its task's id, and the revision of its last write. */
export interface Acceptance {
  readonly agent: string;
  readonly id: string;
  readonly record: AcceptanceRecord;
  readonly revision: Revision;
}

/** The attempt that offers a call to an agent. */
export interface OfferingAttempt {
  readonly worker: string;
  /** The revision of the task's state. */
  readonly revision: Revision;
  /** The task's sort key among the tasks that wait for the agent. */
  readonly order: string;
  /** The task has the option `whileDrained`, so a drained node may accept it. */
  readonly whileDrained?: boolean;
  /** The method is already running for an earlier attempt, and this attempt only takes it over. */
  readonly isTakeover?: boolean;
  /** Whether the call still needs a record: it has not expired, and was not told to stop. */
  readonly isWanted: () => boolean;
}

/**
 * The digest that identifies a call among those of its task. `repeat` is how often the attempt has
 * made an identical call before.
 */
export function callDigest(method: string, input: Uint8Array, repeat = 0): string {
  const digest = createHash("sha256").update(`${method}\n`).update(input).digest("base64url");
  return repeat === 0 ? digest : `${digest}.${repeat}`;
}

/** Whether the method may still be running, as far as the store knows. */
export function isUnderWay({ record }: Acceptance): boolean {
  return record.end === undefined;
}

/**
 * Whether the call has shut its node down, as by a reboot, and the agent has not come back in time.
 * That ends when an operator gives the node up with `etask agents forget`.
 */
export function hasLeftNodeDown({ record: { end } }: Acceptance): boolean {
  return end?.is === "lost" && end.code === "AGENT_NOT_BACK" && !end.forgotten;
}

/** Whether this edition of the task has made the call, and its method may have begun. */
export function hasBegunIn(
  { edition: recordEdition, end }: AcceptanceRecord,
  edition: string,
): boolean {
  return recordEdition === edition && !(end?.is === "stopped" && end.notBegun);
}

/** Whether this edition of a task has made the call, or has inherited it by a manual retry. */
export function isOfEdition(record: AcceptanceRecord, edition: string): boolean {
  return record.edition === edition || record.retriedAs === edition;
}

/**
 * Whether the record of an earlier call settles the given attempt, so that the method must not
 * begin again. The record must be of the same call, and of the same edition of the task. Then:
 *
 * - A record with a result always settles the attempt.
 * - Any other record settles it only if no outcome was counted since (`outcomes` is equal), as when
 *   the worker was lost. After a counted failure, the retry policy wants the method to run again.
 *
 * A manual retry starts a new edition, which inherits only a result (`retriedAs`).
 */
export function settlesAttempt(
  record: AcceptanceRecord,
  attempt: Pick<AcceptanceRecord, "edition" | "outcomes"> & { readonly call?: string },
): boolean {
  const { edition, outcomes, call = record.call } = attempt;
  if (record.retriedAs === edition) return record.call === call && record.end?.is === "result";
  if (record.edition !== edition || record.call !== call) return false;
  return record.outcomes === outcomes || record.end?.is === "result";
}

/** Decodes an entry; a damaged one is reported and read as `undefined`. */
export function acceptanceIn(entry: Entry | undefined): Acceptance | undefined {
  const names = entry && parseAcceptanceKey(entry.key);
  const record = entry && readOr(entry, decodeAcceptance);
  return names && record && { ...names, record, revision: entry.modRevision };
}

/** The record of a task at an agent. */
export async function readAcceptance(
  store: Store,
  { agent, id }: Pick<Acceptance, "agent" | "id">,
): Promise<Acceptance | undefined> {
  return acceptanceIn(await store.get(acceptanceKey(agent, id)));
}

/** The records of one agent or of all. */
export async function listAcceptances(
  store: Store,
  agent?: string,
): Promise<readonly Acceptance[]> {
  const { entries } = await listAll(store, acceptancesRange(agent));
  return entries.flatMap((entry) => acceptanceIn(entry) ?? []);
}

/** A guard that holds while the record is unchanged; with revision 0, while there is no record. */
export function acceptanceAsRead({ agent, id, revision }: Omit<Acceptance, "record">): Guard {
  return keyUnchanged(acceptanceKey(agent, id), revision);
}

/**
 * Records that an agent accepts a call, and waits out an outage of the store. Returns `undefined`
 * if the method must not begin: the call is no longer wanted, the attempt is over or cancelled, the
 * node is drained, the agent is not registered, or the record of an earlier call
 * {@link settlesAttempt} the attempt.
 */
export async function acceptCall(
  store: Store,
  runtime: Runtime,
  { agent, id, record }: Omit<Acceptance, "revision">,
  offerer: OfferingAttempt,
  giveUp: AbortSignal,
): Promise<Acceptance | undefined> {
  const key = acceptanceKey(agent, id);
  const { isWanted } = offerer;
  const preconditions = [
    keyUnchanged(taskKey(id, "state"), offerer.revision),
    keyPresent(workerKey(offerer.worker)),
    keyAbsent(taskKey(id, "cancel")),
    ...(offerer.whileDrained ? [] : [keyAbsent(drainKey(agent))]),
    // An operator may remove a node without a registered agent, and then nothing would ever free
    // the task's permits of its limits. So a new call requires the registration.
    ...(offerer.isTakeover ? [] : [keyPresent(agentKey(agent))]),
  ];
  // The first commit assumes that there is no record. A later one replaces the one it has found.
  for (let expectedRevision = 0; ;) {
    const guards = [...preconditions, keyUnchanged(key, expectedRevision)];
    const writes = [
      put(key, encodeRecord(record)),
      // The task is no longer on its way to this agent.
      del(expectedKey({ callee: agent, order: offerer.order, id })),
    ];
    const part = { guards, writes, otherwise: [key], witness: key };
    const result = await commitWhileWanted(store, { part, isWanted }, runtime, giveUp);
    if (!result) return undefined;
    const { applied, revision, reads } = result;
    if (applied) return { agent, id, record, revision };
    const [foundEntry] = reads;
    const found = acceptanceIn(foundEntry);
    // The commit was sent twice after a lost response. The first copy wrote the record, but a
    // manual retry has changed it since, so the witness did not match.
    const isOwnRecord = result.resent && found && isUnderWay(found) && isSameOffer(found, record);
    if (isOwnRecord) return found;
    const foundRevision = foundEntry?.modRevision ?? 0;
    const hasPreconditionFailed = foundRevision === expectedRevision;
    if (hasPreconditionFailed || (found && settlesAttempt(found.record, record))) return undefined;
    expectedRevision = foundRevision;
  }
}

function isSameOffer({ record }: Acceptance, other: AcceptanceRecord): boolean {
  const isOfSameAttempt = record.incarnation === other.incarnation && record.fence === other.fence;
  return isOfSameAttempt && record.call === other.call;
}

/**
 * Stores in the record how its method has ended, and retries after conflicts and outages. It does
 * nothing if the record is gone, belongs to another call, or already has an end other than `lost`.
 */
export async function storeEnd(
  store: Store,
  runtime: Runtime,
  accepted: Acceptance,
  end: MethodEnd,
  giveUp: AbortSignal,
): Promise<void> {
  const read = () => readAcceptance(store, accepted);
  let found = await untilAnswered(read, runtime, giveUp);
  const { fence, call } = accepted.record;
  while (found?.record.fence === fence && found.record.call === call) {
    if (found.record.end && found.record.end.is !== "lost") return;
    const [result] = await commitUntilKnown(store, [callEndPart(found, end)], runtime, giveUp);
    if (result?.applied) return;
    found = acceptanceIn(result?.reads[0]);
  }
}

/**
 * Records the end of a call on behalf of an agent that may be gone. A method can announce under
 * `restart/` that it will end its agent, as a reboot does. The call then succeeds, with the
 * announced result, when the agent is back. `loss` is what the caller has found out, if anything.
 *
 * Returns `"ended"` after it has tried to record an end. Another process may have been faster, so
 * read the record again. Returns `"ends agent"` while an announced restart is awaited, and else
 * `"open"`.
 */
export async function judgeCall(
  store: Store,
  accepted: Acceptance,
  loss: CallLoss | undefined,
  now: number,
): Promise<"ended" | "ends agent" | "open"> {
  const { agent, id, record } = accepted;
  const keys = [restartKey(agent, id), agentKey(agent)];
  const entries = await Promise.all(keys.map((key) => store.get(key)));
  const [announcement, registration] = entries;
  const restart = announcement && readOr(announcement, decodeRestart);
  const liveAgent = registration && readOr(registration, decodeAgent);
  // Each start of an agent has a new `incarnation`.
  const hasRestarted = liveAgent !== undefined && liveAgent.incarnation !== record.incarnation;
  const isAnnounced = restart?.edition === record.edition;
  const isOverdue = hasLeftNodeDown(accepted);
  let end: MethodEnd;
  if (hasRestarted && (isAnnounced || isOverdue)) {
    end = { is: "result", result: restart?.result };
  } else if (hasRestarted) {
    end = { is: "lost", code: "AGENT_RESTARTED" };
  } else if (isAnnounced || isOverdue) {
    // An overdue call is already recorded as lost, but still succeeds if its agent comes back.
    if (isOverdue || now <= (await fixRestartDeadline(store, announcement, now)))
      return "ends agent";
    end = { is: "lost", code: "AGENT_NOT_BACK" };
  } else {
    if (!loss) return "open";
    end = { is: "lost", code: loss };
  }
  const guards = keys.map((key, index) => keyUnchanged(key, entries[index]?.modRevision ?? 0));
  await store.commit([callEndPart(accepted, end, guards)]);
  return "ended";
}

/**
 * Fixes the time by which an agent must be back, given its entry under `restart/`, and returns it.
 * The node's clock may be far off, so the agent stores a duration, `withinMs`. The first worker or
 * Beat to read the entry replaces the duration with a time by its own clock.
 */
export async function fixRestartDeadline(
  store: Store,
  entry: Entry | undefined,
  now: number,
): Promise<number> {
  const restart = entry && readOr(entry, decodeRestart);
  if (!restart) return Number.POSITIVE_INFINITY;
  const { withinMs, ...rest } = restart;
  if (withinMs === undefined) return restart.by;
  const by = now + withinMs;
  const writes = [put(entry.key, encodeRecord({ ...rest, by }))];
  await store.commit([{ guards: [keyUnchanged(entry.key, entry.modRevision)], writes }]);
  return by;
}

/** The part that stores the end of a call, if its record is still as it was read. */
export function callEndPart(
  accepted: Acceptance,
  end: MethodEnd,
  guards: readonly Guard[] = [],
): Part {
  const key = acceptanceKey(accepted.agent, accepted.id);
  return {
    guards: [acceptanceAsRead(accepted), ...guards],
    writes: [put(key, encodeRecord({ ...accepted.record, end }))],
    otherwise: [key],
    witness: key,
  };
}
