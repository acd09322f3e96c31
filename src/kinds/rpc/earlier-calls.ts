/**
 * Before an attempt calls an agent, checks whether the task already has a call somewhere, for
 * example because its previous worker died while the method was running.
 *
 * An agent writes a record (an `Acceptance`) to the store for each call that it accepts. If one
 * belongs to the very call that this attempt wants to make, the attempt attaches to the running
 * method or uses the stored result. If a different call of the task still runs, the attempt waits
 * for its end. Only otherwise does it make a new call.
 *
 * A record names its attempt by the task's `edition`, which changes when the task starts over, and
 * by `outcomes`, the number of attempts that had an outcome before.
 */
import { untilAnswered } from "../../coordination/until-answered.ts";
import {
  type Acceptance,
  hasBegunIn,
  hasLeftNodeDown,
  isUnderWay,
  judgeCall,
  readAcceptance,
} from "../../task/nodes/acceptances.ts";
import { searchAcceptances } from "../../task/nodes/search-acceptances.ts";
import { type CallOptions, isByName } from "./call-options.ts";
import { isRecordOf } from "./follow-call.ts";
import { recallingAgent, waitForAgentAfterLoss } from "./recalled-calls.ts";

/** The records of a task's calls. */
export interface EarlierCalls {
  readonly records: readonly Acceptance[];
  /** The record of the call that this attempt wants to make. */
  readonly sameCall?: Acceptance | undefined;
  /** Another call, which must end first. */
  readonly blockingCall?: Acceptance | undefined;
}

/** Reads the records at the agent that the task names, or at any node if it has labels. */
export async function readEarlierCalls(options: CallOptions): Promise<EarlierCalls> {
  const { choice, context, directory } = options;
  const needsDirectory = !isByName(choice) && !context.calls?.agents.length;
  if (needsDirectory && !directory.isListed) await directory.untilListed(context.signal);
  const earlier = await readOnce(options);
  // A recent restore of the store may have lost a record, which its agent then writes again.
  if (earlier.sameCall || !(await waitForAgentAfterLoss(options))) return earlier;
  return readOnce(options);
}

/**
 * Checks that a task with `atMostOnce` has not already begun a different call in this attempt. That
 * can happen if a deploy has changed the method, the node or the input's defaults, so that the
 * existing record no longer matches.
 *
 * @throws OutcomeUnknownError (`OUTCOME_UNKNOWN`) if it has.
 */
export async function requireFirstCall({ context, directory }: CallOptions): Promise<void> {
  const { id, store, calls, signal, edition = "", outcomes } = context;
  if (!calls?.needsRecordCheck || (!calls.isRepeat && calls.agents.length === 0)) return;
  const search = () => searchAcceptances(store, id);
  for (const { agent, record } of await untilAnswered(search, directory.runtime, signal)) {
    if (!hasBegunIn(record, edition) || record.outcomes !== outcomes) continue;
    // Once the worker knows of the begun call, `requireRepeatable` throws.
    calls.noteAccepted(agent, record.begun);
    calls.requireRepeatable(`the method, input or node of its call at ${agent} changed`);
  }
}

async function readOnce(options: CallOptions): Promise<EarlierCalls> {
  const { context, directory } = options;
  const agents = likelyAgents(options);
  if (agents.length === 0 && !mayBeAnywhere(options)) return { records: [] };
  const read = () => findRecords(options, agents);
  const records = await untilAnswered(read, directory.runtime, context.signal);
  const matching = records.filter((call) => isRecordOf(options, call));
  const withResult = matching.find(({ record }) => record.end?.is === "result");
  const sameCall = matching.find(isUnderWay) ?? withResult ?? matching[0];
  return { records, sameCall, blockingCall: records.find((call) => isBlocking(options, call)) };
}

/** Whether an earlier attempt may have begun a method, at any node that has the task's labels. */
function mayBeAnywhere({ choice, context }: CallOptions): boolean {
  return !isByName(choice) && context.calls?.isRepeat === true;
}

/** The agents that may have a record, by what the worker and the agents' keys say. */
function likelyAgents(options: CallOptions): string[] {
  const { choice, context } = options;
  if (!context.calls) return [];
  if (isByName(choice)) return context.calls.mayBeAt(choice) ? [choice] : [];
  return [...new Set(context.calls.agents.concat(recallingAgent(options)?.name ?? []))];
}

async function findRecords(options: CallOptions, agents: string[]) {
  const { id, store } = options.context;
  const atAgents = await Promise.all(agents.map((agent) => readAcceptance(store, { agent, id })));
  let records: readonly Acceptance[] = atAgents.filter((call) => call !== undefined);
  if (mayBeAnywhere(options) && !records.some((call) => isRecordOf(options, call))) {
    records = await searchAcceptances(store, id);
  }
  const checked = await Promise.all(records.map((call) => endIfOver(options, call)));
  return checked.filter((call) => call !== undefined);
}

/** Ends a blocking call that is in fact over, as after a restart, and returns its new record. */
async function endIfOver(options: CallOptions, call: Acceptance): Promise<Acceptance | undefined> {
  if (!isBlocking(options, call)) return call;
  const { id, store } = options.context;
  const verdict = await judgeCall(store, call, undefined, options.directory.runtime.clock.now());
  return verdict === "ended" ? readAcceptance(store, { agent: call.agent, id }) : call;
}

/**
 * Whether the attempt must wait for another call of its task to end. After a manual retry, it waits
 * for the call from before the retry. Otherwise only a task that chooses by labels waits: it might
 * go to a different node and so run twice at once, whereas a named agent aborts the old call itself
 * when the new one arrives.
 */
function isBlocking({ context, choice }: CallOptions, call: Acceptance): boolean {
  const { edition, outcomes, retriedAs } = call.record;
  const isFromBeforeRetry = retriedAs === context.edition;
  if (isFromBeforeRetry) return isUnderWay(call) || hasLeftNodeDown(call);
  const isOfThisAttempt = edition === context.edition && outcomes === context.outcomes;
  return !isByName(choice) && !isOfThisAttempt && isUnderWay(call);
}
