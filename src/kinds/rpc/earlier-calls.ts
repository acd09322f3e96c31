/**
 * What the records of a task's earlier calls (`task/nodes/acceptances.ts`) mean for this attempt.
 *
 * If a record is of this very call, the attempt follows it, or uses its stored result. If another
 * call of the task still runs, the attempt waits for it. Only otherwise does it choose a node.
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
  if (earlier.followed || !(await untilRecalled(options))) return earlier;
  return readRecordsOf(options);
}

/**
 * Checks that a task with `atMostOnce` has not begun with another call. A deploy may have changed
 * the method, the node or the input's defaults, so that the record is not that of this call.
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
  const read = async () => {
    const own = await Promise.all(agents.map(readAt));
    const found = own.filter((call) => call !== undefined);
    if (isNamed || !calls.isRepeat || found.some((call) => isRecordOf(options, call))) return found;
    return searchAcceptances(store, id);
  };
  // A node that is back has ended the call for which the task would wait.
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
 * Whether to wait for another call's end. A manual retry waits for the call from before it. An
 * agent aborts any other old call when the new one arrives, but a task with labels may go
 * elsewhere.
 */
function mustAwait({ context, choice }: CallOptions, call: Acceptance): boolean {
  const { edition, outcomes, retriedAs } = call.record;
  if (retriedAs === context.edition) return isUnderWay(call) || isDown(call);
  const isOfThisAttempt = edition === context.edition && outcomes === context.outcomes;
  return typeof choice !== "string" && !isOfThisAttempt && isUnderWay(call);
}
