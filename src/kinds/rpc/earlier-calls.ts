/**
 * Before an attempt calls an agent, checks whether the task already has a call somewhere, for
 * example because its previous worker died while the method was running.
 *
 * An agent writes a record (an `Acceptance`) to the store for each call that it accepts. If a
 * record belongs to the very call that this attempt wants to make, the attempt *follows* it: it
 * attaches to the running method or uses the stored result. If a different call of the task still
 * runs, the attempt *awaits* its end. Only otherwise does it choose a node and make a new call.
 *
 * A record names its attempt by the task's `edition`, which changes when the task starts over, and
 * by `outcomes`, the number of attempts that had an outcome before. `context.calls` is what the
 * worker knows of the task's calls: `agents` may have a record, and `isRepeat` means that an
 * earlier attempt may have begun a method.
 */
import { untilAnswered } from "../../coordination/until-answered.ts";
import {
  type Acceptance,
  hasBegunIn,
  isDown,
  isUnderWay,
  judgeCall,
  readAcceptance,
} from "../../task/nodes/acceptances.ts";
import { searchAcceptances } from "../../task/nodes/search-acceptances.ts";
import type { CallOptions } from "./call-options.ts";
import { isRecordOf } from "./follow-call.ts";
import { recallingAgent, untilRecalled } from "./recalled-calls.ts";

/** The records of a task, and the one that the attempt must follow or wait for. */
export interface EarlierCalls {
  readonly records: readonly Acceptance[];
  readonly followed?: Acceptance | undefined;
  readonly awaited?: Acceptance | undefined;
}

/** Reads the records at the agent that the task names, or at any node if it has labels. */
export async function readEarlierCalls(options: CallOptions): Promise<EarlierCalls> {
  const { choice, context, directory } = options;
  if (typeof choice !== "string" && !directory.known && !context.calls?.agents.length) {
    await directory.listed(context.signal);
  }
  const earlier = await readRecordsOf(options);
  // After a restore of the store, an agent may announce ("recall") a call whose record was lost. In
  // that case, wait for the agent to write the record again, and read once more.
  if (earlier.followed || !(await untilRecalled(options))) return earlier;
  return readRecordsOf(options);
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
  if (!calls?.mustBeFirst || (!calls.isRepeat && calls.agents.length === 0)) return;
  const search = () => searchAcceptances(store, id);
  for (const { agent, record } of await untilAnswered(search, directory.runtime, signal)) {
    if (!hasBegunIn(record, edition) || record.outcomes !== outcomes) continue;
    calls.accepted(agent, record.begun);
    calls.requireRepeatable(`the method, input or node of its call at ${agent} changed`);
  }
}

async function readRecordsOf(options: CallOptions): Promise<EarlierCalls> {
  const { choice, context, directory } = options;
  const { id, store, calls, signal } = context;
  if (!calls) return { records: [] };
  const isNamed = typeof choice === "string";
  const recalling = recallingAgent(options)?.name;
  const agents = isNamed ? [choice] : [...new Set(calls.agents.concat(recalling ?? []))];
  if (!(isNamed ? calls.mayBeAt(choice) : calls.isRepeat || agents.length > 0)) {
    return { records: [] };
  }
  const readAt = (agent: string) => readAcceptance(store, { agent, id });
  // Reads at the likely agents first, and searches all nodes only if a repeated task may be
  // elsewhere.
  const read = async () => {
    const own = await Promise.all(agents.map(readAt));
    const found = own.filter((call) => call !== undefined);
    if (isNamed || !calls.isRepeat || found.some((call) => isRecordOf(options, call))) return found;
    return searchAcceptances(store, id);
  };
  // Before waiting for a call, check whether it is in fact over, as when its node has restarted.
  const judged = async (call: Acceptance) => {
    if (!mustAwait(options, call)) return call;
    const verdict = await judgeCall(store, call, undefined, directory.runtime.clock.now());
    return verdict === "ended" ? readAt(call.agent) : call;
  };
  const readJudged = async () => Promise.all((await read()).map(judged));
  const all = await untilAnswered(readJudged, directory.runtime, signal);
  const records = all.filter((call) => call !== undefined);
  const deciding = records.filter((call) => isRecordOf(options, call));
  const followed =
    deciding.find(isUnderWay) ??
    deciding.find(({ record }) => record.end?.is === "result") ??
    deciding[0];
  return { records, followed, awaited: records.find((call) => mustAwait(options, call)) };
}

/**
 * Whether the attempt must wait for another call of its task to end. After a manual retry, it waits
 * for the call from before the retry. Otherwise only a task that chooses by labels waits: it might
 * go to a different node and so run twice at once, whereas a named agent aborts the old call itself
 * when the new one arrives.
 */
function mustAwait({ context, choice }: CallOptions, call: Acceptance): boolean {
  const { edition, outcomes, retriedAs } = call.record;
  if (retriedAs === context.edition) return isUnderWay(call) || isDown(call);
  const isOfThisAttempt = edition === context.edition && outcomes === context.outcomes;
  return typeof choice !== "string" && !isOfThisAttempt && isUnderWay(call);
}
