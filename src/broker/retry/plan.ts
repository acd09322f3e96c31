/**
 * Builds the plan of a manual retry, which `retry({ dryRun: true })` returns: the names of the
 * steps that run again, the names of those that are kept, and what a person should check first.
 *
 * `planRetry` reads the task's history, lets `decision.ts` decide about each step, and turns that
 * decision into names and sentences. It then does the same for each child workflow that is retried
 * too, and merges all plans. A child's steps are named by their path, such as `order/charge`.
 *
 * A step that is "forgotten" loses its record and runs as a new step. A "caution" names work that
 * runs again although it may be done, such as a task with `atMostOnce` that had begun. A "late
 * result" comes from an agent's call that outlasted its task. An "amendment" holds the writes of a
 * resolve, which the plan treats as already applied. A "chunk" is a task that runs several inputs
 * of a map, each with its own history.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { isEnvelope } from "../../base/values/envelope.ts";
import { shown } from "../../base/values/options.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import type { Store } from "../../store/store.ts";
import type { RetryPlan } from "../../task/define/control.ts";
import { findingsIn } from "../../task/indexes/lasting-findings.ts";
import { lostByRetry } from "../../task/indexes/refused.ts";
import { findingRange } from "../../task/keys/diagnosis-keys.ts";
import { forgottenNodeKey } from "../../task/keys/node-keys.ts";
import { outlineOf } from "../../task/read/outline.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, isUndoing, loopRound } from "../../task/records/current.ts";
import { stepOfTask } from "../../task/steps/forgotten-steps.ts";
import { isPaused } from "../../task/steps/paused.ts";
import { chunkKey } from "../../task/steps/step-record.ts";
import { undosIn } from "../../task/steps/undo.ts";
import { isOtherInput } from "../moves/change-spec.ts";
import type { Edit } from "../moves/edit.ts";
import { type Amendment, amendedTask } from "./amendment.ts";
import { atMostOnceWarnings, forgottenAtMostOnce } from "./at-most-once.ts";
import {
  cautionsOf,
  type Repeat,
  repeatedChunk,
  repeatedFunctions,
  repeatedTask,
  repeatedTasks,
} from "./cautions.ts";
import {
  choiceBelow,
  decideRetry,
  type RetryDecision,
  type StepsDecision,
  stepsOfRun,
} from "./decision.ts";
import { type EndedRun, endOfStep, readEndedRun, startedAfter, undoneSteps } from "./ended-run.ts";
import { lateCallsOf } from "./late-calls.ts";
import { beginsAnew } from "./next-run.ts";
import { asEnded, type TaskAtEnd } from "./open-tasks.ts";
import { isVisible } from "./waits.ts";
import {
  aboutKeptAnswers,
  aboutRetryFrom,
  aboutSkippedUndos,
  NAMES_SHOWN,
  namesInPlan,
  neededFrom,
  quotedNames,
  retryWarnings,
} from "./warnings.ts";

const WARNINGS_MAX = 20;
const LATE_RESULTS_MAX = 100;

/** A plan, with two more fields from which `etask tasks why` makes its advice. */
export interface PlanAndAdvice extends RetryPlan {
  /**
   * Set if a plain retry would give the handler the same results as before. Names the step to pass
   * as `from`, so that they can change.
   */
  readonly needsFrom?: string | undefined;
  /** The earliest date by which one of the steps that run again had to start. */
  readonly expiresAt?: number;
}

/** Where a child workflow is in the plan of the topmost one. */
interface Position {
  /** The names of the steps above it. */
  readonly path: readonly string[];
  /** The names of the repeated steps after which it has started. */
  readonly above: readonly string[];
}

/** The plan of one task or history. */
interface Subplan extends PlanAndAdvice {
  /** Whether the retry repeats a successful step of this workflow or of a descendant. */
  readonly repeats?: boolean;
  /** The repeated work that may be done already. The cautions of the whole plan list it. */
  readonly mayBeDone?: readonly Repeat[];
}

/** Reads what a retry of an ended task would do. */
export async function planRetry(
  store: Store,
  task: StoredTask,
  edit: Edit,
  amendment?: Amendment,
): Promise<PlanAndAdvice> {
  const run = await readEndedRun(store, task, amendment);
  // A workflow that is paused after a failed replay is only replayed, so it keeps every step.
  if (isPaused(task.state)) {
    return { reruns: [], keeps: namesInPlan(run, stepsOfRun(run), []), warnings: [] };
  }
  const isSameCall = edit.from === undefined && !isOtherInput(task.spec, edit.input);
  const { lateResults, prospects } = await lateCallsOf(store, isSameCall ? [task] : []);
  // Whoever retries a task that has succeeded wants its work done again.
  const isOnce = run.task.state.state !== "succeeded" && !isUndoing(task.state);
  const warnings = isOnce ? atMostOnceWarnings(run, [run.task], [], prospects) : [];
  // A task that records a refused call may lack options of that call.
  const lost = lostByRetry(task);
  if (lost) warnings.push(lost);
  const steps = await planSteps(store, run, edit, { path: [], above: [] });
  // A workflow that only continues after a resolved step repeats nothing.
  const isResolved = amendment !== undefined && steps.reruns.length === 0;
  const own: Subplan = {
    reruns: [],
    keeps: [],
    warnings: [...warnings, ...(await aboutFailedUndos(store, task, amendment))],
    lateResults,
    mayBeDone: isResolved ? [] : repeatedTask(run.task, prospects),
  };
  const { repeats: _forParents, mayBeDone = [], ...plan } = mergedPlan([own, steps]);
  requireListed(task.id, edit, plan.reruns);
  const cautions = cautionsOf(run.task, mayBeDone);
  return { ...plan, ...(cautions.length > 0 && { cautions }) };
}

/** The warnings and cautions for which a bulk retry skips a task; `undefined` if it does not. */
export function reasonsToSkip(
  { warnings, cautions = [] }: Pick<RetryPlan, "warnings" | "cautions">,
  options: { readonly skipWarnings?: boolean; readonly skipCautions?: boolean },
): Pick<RetryPlan, "warnings" | "cautions"> | undefined {
  if (options.skipCautions && cautions.length > 0) return { warnings, cautions };
  return options.skipWarnings && warnings.length > 0 ? { warnings } : undefined;
}

/**
 * Warns of descendants whose undos have failed. They do not prevent the retry, so a person has to
 * decide about them.
 */
async function aboutFailedUndos(
  store: Store,
  { id, state }: StoredTask,
  amendment: Amendment | undefined,
): Promise<string[]> {
  if (!hasSteps(state) || isUndoing(state)) return [];
  const { entries } = await store.range(findingRange(`${id}/`), { limit: LATE_RESULTS_MAX });
  const found = await findingsIn(store, entries, ({ root }) => root === id);
  const ids = found.flatMap(({ task }) =>
    task && amendedTask(task, amendment).state?.state === "failed" ? [task.id] : [],
  );
  if (ids.length === 0) return [];
  return [
    `The steps of ${firstFew(ids, NAMES_SHOWN)} could not be undone, and their effects remain. ` +
      `Repair that first: etask tasks why ${ids.at(-1)}`,
  ];
}

/**
 * Plans the steps of one workflow. With another input, all steps run again. After a failed undo,
 * only the unfinished undos do. Otherwise `decideRetry` decides about each step.
 */
async function planSteps(
  store: Store,
  run: EndedRun,
  edit: Edit,
  position: Position,
): Promise<Subplan> {
  const { task } = run;
  const { path } = position;
  const all = namesInPlan(run, stepsOfRun(run), path);
  if (beginsAnew(task, edit)) {
    const repeated = await forgottenAtMostOnce(store, run, stepsOfRun(run));
    const warnings = [
      ...atMostOnceWarnings(run, repeated, path),
      ...aboutSkippedUndos(run, stepsOfRun(run), path),
    ];
    const steps = { run, reruns: stepsOfRun(run), undone: undoneSteps(run) };
    const mayBeDone = [...repeatedTasks(repeated), ...repeatedFunctions(steps, path)];
    return { reruns: all, keeps: [], warnings, mayBeDone };
  }
  if (isUndoing(task.state)) {
    const open = [...undosIn(run.records)].filter(([, { record }]) => !record.done || record.error);
    const keys = open.map(([key]) => key);
    const names = namesInPlan(run, keys, path);
    return { reruns: names.map((name) => `undo of ${name}`), keeps: all, warnings: [] };
  }
  const chunk = task.spec.chunk ? run.records.get(chunkKey(task.spec)) : undefined;
  if (all.length > 0 && chunk && isEnvelope(chunk.record.result)) {
    return { reruns: [], keeps: [], warnings: [encryptedChunksWarning(path)] };
  }
  const { histories, spec } = decideRetry(run, edit);
  const plans: Subplan[] = [];
  for (const decision of histories)
    plans.push(await planHistory(store, decision, spec, edit, position));
  const merged = mergedPlan(plans);
  return { ...merged, mayBeDone: [...repeatedChunk(run), ...(merged.mayBeDone ?? [])] };
}

/** Turns the decision about one history into a plan, and adds the plans of its child workflows. */
async function planHistory(
  store: Store,
  decision: StepsDecision,
  { retried }: RetryDecision["spec"],
  { from }: Edit,
  position: Position,
): Promise<Subplan> {
  const { run, reruns, keeps, forgets } = decision;
  const { path, above } = position;
  const children = await childrenOf(store, decision);
  const tasks = children.map(({ task }) => task);
  const withoutSteps = tasks.filter(({ state }) => !hasSteps(state));
  // The call of a task that still runs is about to be stopped.
  const notRunning = withoutSteps.filter(({ open }) => open?.state !== "running");
  const { lateResults, prospects } = await lateCallsOf(store, notRunning);
  const forgotten = reruns.filter((key) => forgets.has(key));
  const repeated = [...tasks, ...(await forgottenAtMostOnce(store, run, forgotten))];
  const childWorkflows = children.filter(({ task }) => hasSteps(task.state));
  const plans = await readBounded(store, childWorkflows, (child, store) =>
    planChild(store, decision, child, choiceBelow(retried, child.key), position),
  );
  const within = childWorkflows.filter((_, index) => plans[index]?.repeats).map(({ key }) => key);
  const own: Subplan = {
    reruns: namesInPlan(run, reruns, path),
    keeps: namesInPlan(run, keeps, path),
    warnings: [
      ...atMostOnceWarnings(run, repeated, path, prospects),
      ...retryWarnings(decision, path),
      ...aboutKeptAnswers(decision, path, { above, within: [...new Set(within)] }),
      ...(from === undefined ? [] : aboutRetryFrom(decision, path)),
      ...(await forgottenNodeWarnings(store, withoutSteps)),
    ],
    lateResults,
    mayBeDone: [...repeatedTasks(repeated, prospects), ...repeatedFunctions(decision, path)],
    needsFrom: neededFrom(decision, path),
    expiresAt: earliestExpiry(tasks.map(({ spec }) => spec).filter(({ dated }) => dated)),
    repeats: reruns.some((key) => forgets.has(key) && isVisible(run, key)),
  };
  return mergedPlan([own, ...plans]);
}

function mergedPlan(plans: readonly Subplan[]): Subplan {
  const merged = (list: "reruns" | "keeps" | "warnings") => [
    ...new Set(plans.flatMap((plan) => plan[list])),
  ];
  const late = plans.flatMap(({ lateResults = [] }) => lateResults);
  return {
    reruns: merged("reruns"),
    keeps: merged("keeps"),
    warnings: merged("warnings").slice(0, WARNINGS_MAX),
    ...(late.length > 0 && { lateResults: late.slice(0, LATE_RESULTS_MAX) }),
    needsFrom: plans.find(({ needsFrom }) => needsFrom !== undefined)?.needsFrom,
    expiresAt: earliestExpiry(plans),
    mayBeDone: plans.flatMap(({ mayBeDone = [] }) => mayBeDone),
    repeats: plans.some(({ repeats }) => repeats),
  };
}

/**
 * A chunk's result records which of its inputs have failed. If that result is encrypted, the plan
 * cannot tell what runs again, although the worker that retries the chunk can.
 */
function encryptedChunksWarning(path: readonly string[]): string {
  return (
    `This plan omits the steps within the chunks of ${shown(path.join("/"))}, because their ` +
    "results are encrypted. To see them, use the app's codec; give a command --app."
  );
}

/** Warns of child tasks whose node was removed (`etask agents forget`) after their creation. */
async function forgottenNodeWarnings(store: Store, steps: readonly StoredTask[]) {
  const found = await mapConcurrent(steps, async ({ id, spec: { agent }, createRevision }) => {
    const forgotten = agent === undefined ? undefined : await store.get(forgottenNodeKey(agent));
    if (!forgotten || forgotten.modRevision < createRevision) return [];
    return [
      `The node of ${id} was forgotten, so the retry runs it on the next machine of that name. ` +
        "To continue a failed workflow without the node, resolve its step instead.",
    ];
  });
  return found.flat();
}

function earliestExpiry(all: readonly { readonly expiresAt?: number }[]): number {
  return all.reduce((first, { expiresAt = first }) => Math.min(first, expiresAt), Infinity);
}

/** Throws if the option `rerun` names a step that the finished plan does not run again. */
function requireListed(id: string, { rerun = [] }: Edit, reruns: readonly string[]): void {
  const wrong = rerun.find((name) => !reruns.includes(name));
  if (wrong === undefined) return;
  throw new InvalidOptionsError(
    `rerun: Task ${id} has no step ${shown(wrong)} that can run again; nothing was changed. Name ` +
      `a failed step, or one of which this plan warns: etask tasks retry ${id} --dry-run`,
  );
}

/** A task that is retried with its parent, and the key of the step that has started it. */
interface Child {
  readonly key: string;
  readonly task: TaskAtEnd;
}

/**
 * The existing child tasks that are retried with the workflow, including those of maps. A chunk
 * counts even if it has succeeded, because some of its inputs may have failed.
 */
async function childrenOf(store: Store, { run, reruns, forgets }: StepsDecision): Promise<Child[]> {
  const { id } = run.task;
  const keys = reruns.filter((key) => !forgets.has(key));
  const children: Child[] = [];
  const add = (key: string, task: TaskAtEnd | undefined) => {
    if (task && (task.spec.chunk || task.state.state !== "succeeded")) children.push({ key, task });
  };
  for (const key of keys) add(key, run.tasks.get(key));
  const maps = new Set(keys.filter((key) => run.records.get(key)?.record.kind === "tasks"));
  if (maps.size === 0) return children;
  for await (const { task } of tasksBelow(store, id)) {
    const key = stepOfTask(task.id.slice(id.length + 1), run.records);
    if (maps.has(key)) add(key, asEnded(amendedTask(outlineOf(task), run.amendment)));
  }
  return children;
}

/**
 * Plans the retry of a child workflow. Adds a warning if the child has finished work, and started
 * after a step that runs again: the child's input may then change.
 */
async function planChild(
  store: Store,
  { run, reruns }: StepsDecision,
  { key, task }: Child,
  edit: Edit,
  { path, above }: Position,
): Promise<Subplan> {
  const own = [...path, ...namesInPlan(run, [key], [])];
  const earlier = reruns.filter((other) => {
    const end = endOfStep(run, other);
    return other !== key && end !== undefined && startedAfter(run, key, end);
  });
  const visible = earlier.filter((other) => isVisible(run, other));
  const names = namesInPlan(run, visible, path);
  const child = await readEndedRun(store, task, run.amendment);
  const plan = await planSteps(store, child, edit, { path: own, above: [...above, ...names] });
  const hasLooped = loopRound(task.spec) > 1;
  if ((plan.keeps.length === 0 && !hasLooped) || isUndoing(child.task.state)) return plan;
  if (earlier.length === 0) return plan;
  const warning =
    `The child workflow ${shown(own.join("/"))} ran after ${quotedNames(namesInPlan(run, earlier, path))}` +
    ", which the retry reruns. It repeats its finished steps if its input changes, and keeps " +
    "them otherwise. If that is not safe, finish its work manually and resolve the step.";
  return { ...plan, warnings: [...plan.warnings, warning] };
}
