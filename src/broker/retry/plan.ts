/**
 * Builds the plan of a manual retry, which `retry({ dryRun: true })` returns: the names of the
 * steps that run again, the names of those that are kept, and what a person should check first.
 *
 * `planRetry` reads the task's history, lets `decision.ts` decide about each step, and turns that
 * decision into names and sentences. It then does the same for each child workflow that is retried
 * too, and merges all plans. A child's steps are named by their path, such as `order/charge`.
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
import { refusedCallWarning } from "../../task/indexes/refused.ts";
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
import { isAgentStep } from "./agent-steps.ts";
import { type Amendment, amendedTask } from "./amendment.ts";
import { atMostOnceWarnings, riskyTasksOfSteps } from "./at-most-once.ts";
import {
  cautionsOf,
  type Repeat,
  repeatedChunk,
  repeatedFunctions,
  repeatOfRetriedTask,
  repeatsAmong,
} from "./cautions.ts";
import {
  choiceBelow,
  decideRetry,
  type RetryDecision,
  type StepsDecision,
  stepsOfRun,
} from "./decision.ts";
import {
  type EndedRun,
  endOfStep,
  hasDoneWork,
  readEndedRun,
  startedAfter,
  undoneSteps,
} from "./ended-run.ts";
import { lateCallsOf } from "./late-calls.ts";
import { beginsAnew } from "./next-run.ts";
import { asEnded, type TaskAtEnd } from "./open-tasks.ts";
import type { Risks } from "./refusal.ts";
import { aboutSeveralUses, selectedAmong } from "./step-selectors.ts";
import { hasVisibleOutcome } from "./waits.ts";
import {
  aboutKeptAnswers,
  aboutNewInput,
  aboutRetryFrom,
  aboutSkippedUndos,
  NAMES_SHOWN,
  namesInPlan,
  neededFrom,
  quotedNames,
  repeatWarnings,
  retryWarnings,
} from "./warnings.ts";

const WARNINGS_MAX = 20;
const LATE_RESULTS_MAX = 100;

/** A plan, with the further facts for its refusal and for the advice of `etask tasks why`. */
export interface PlanAndAdvice extends RetryPlan, Pick<Risks, "mayRepeatDoneWork"> {
  /**
   * Set if a plain retry would give the handler the same results as before. Names the step to pass
   * as `from`, so that they can change.
   */
  readonly needsFrom?: string | undefined;
  /** The earliest date by which one of the steps that run again had to start. */
  readonly expiresAt?: number;
}

/** Where a child workflow is in the plan of the topmost one. */
interface Nesting {
  /** The names of the steps above it. */
  readonly path: readonly string[];
  /** The names of the repeated steps after which it has started. */
  readonly earlierReruns: readonly string[];
}

interface Subplan extends PlanAndAdvice {
  /** Whether the retry repeats a successful step of this workflow or of a descendant. */
  readonly repeatsWork?: boolean;
  /** The repeated work that may be done already. The cautions of the whole plan list it. */
  readonly cautioned?: readonly Repeat[];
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
  const { lateResults, reusableCalls } = await lateCallsOf(store, isSameCall ? [task] : []);
  // Whoever retries a task that has succeeded wants its work done again.
  const warnsOfRepeat = run.task.state.state !== "succeeded" && !isUndoing(task.state);
  const warnings = warnsOfRepeat ? atMostOnceWarnings(run, [run.task], [], reusableCalls) : [];
  const mayRepeatDoneWork = warnings.length > 0;
  // A task that records a refused call may lack options of that call.
  const lost = refusedCallWarning(task);
  if (lost) warnings.push(lost);
  const steps = await planSteps(store, run, edit, { path: [], earlierReruns: [] });
  // A workflow that only continues after a resolved step repeats nothing.
  const isResolved = amendment !== undefined && steps.reruns.length === 0;
  const own: Subplan = {
    reruns: [],
    keeps: [],
    warnings: [...warnings, ...(await aboutFailedUndos(store, task, amendment))],
    mayRepeatDoneWork,
    lateResults,
    cautioned: isResolved ? [] : repeatOfRetriedTask(run.task, reusableCalls),
  };
  const { repeatsWork: _forParents, cautioned = [], ...plan } = mergedPlan([own, steps]);
  requireListed(task.id, edit, plan.reruns);
  const cautions = cautionsOf(run.task, cautioned);
  const several = aboutSeveralUses(edit.rerun ?? [], plan.reruns);
  const allWarnings = [...several, ...plan.warnings].slice(0, WARNINGS_MAX);
  return { ...plan, warnings: allWarnings, ...(cautions.length > 0 && { cautions }) };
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
  nesting: Nesting,
): Promise<Subplan> {
  const { task } = run;
  const { path } = nesting;
  const steps = stepsOfRun(run);
  const all = namesInPlan(run, steps, path);
  if (beginsAnew(task, edit)) {
    const risky = await riskyTasksOfSteps(store, run, steps);
    const warnings = [
      ...atMostOnceWarnings(run, risky, path),
      ...aboutSkippedUndos(run, steps, path),
      ...aboutNewInput(await lastingWork(store, run, path)),
    ];
    const decision = { run, reruns: steps, undone: undoneSteps(run) };
    const cautioned = [...repeatsAmong(risky), ...repeatedFunctions(decision, path)];
    const mayRepeatDoneWork = warnings.length > 0;
    return { reruns: all, keeps: [], warnings, cautioned, mayRepeatDoneWork };
  }
  if (isUndoing(task.state)) {
    const open = [...undosIn(run.records)].filter(([, { record }]) => !record.done || record.error);
    const keys = open.map(([key]) => key);
    const names = namesInPlan(run, keys, path);
    return { reruns: names.map((name) => `undo of ${name}`), keeps: all, warnings: [] };
  }
  const chunk = task.spec.chunk ? run.records.get(chunkKey(task.spec)) : undefined;
  if (all.length > 0 && chunk && isEnvelope(chunk.record.result)) {
    return {
      reruns: [],
      keeps: [],
      warnings: [encryptedChunksWarning(path)],
      mayRepeatDoneWork: true,
    };
  }
  const { histories, spec } = decideRetry(run, edit);
  const plans: Subplan[] = [];
  for (const decision of histories)
    plans.push(await planHistory(store, decision, spec, edit, nesting));
  const merged = mergedPlan(plans);
  return { ...merged, cautioned: [...repeatedChunk(run), ...(merged.cautioned ?? [])] };
}

/** The names of the steps that have succeeded and were not undone, also in unfinished children. */
async function lastingWork(
  store: Store,
  run: EndedRun,
  path: readonly string[],
): Promise<string[]> {
  const undone = new Set(undoneSteps(run));
  const steps = stepsOfRun(run).filter((key) => !undone.has(key) && !isAgentStep(run, key));
  const done = new Set(steps.filter((key) => hasDoneWork(run, key)));
  const children = await childrenOf(store, { run, reruns: steps, forgets: done });
  const workflows = children.filter(({ task }) => hasSteps(task.state));
  const below = await readBounded(store, workflows, async ({ key, task }, store) =>
    lastingWork(store, await readEndedRun(store, task), [...path, ...namesInPlan(run, [key], [])]),
  );
  return [...new Set([...namesInPlan(run, [...done], path), ...below.flat()])];
}

/** Turns the decision about one history into a plan, and adds the plans of its child workflows. */
async function planHistory(
  store: Store,
  decision: StepsDecision,
  { retried }: RetryDecision["spec"],
  { from }: Edit,
  nesting: Nesting,
): Promise<Subplan> {
  const { run, reruns, keeps, forgets } = decision;
  const { path, earlierReruns } = nesting;
  const children = await childrenOf(store, decision);
  const tasks = children.map(({ task }) => task);
  const withoutSteps = tasks.filter(({ state }) => !hasSteps(state));
  // The call of a task that still runs is about to be stopped.
  const notRunning = withoutSteps.filter(({ open }) => open?.state !== "running");
  const { lateResults, reusableCalls } = await lateCallsOf(store, notRunning);
  const forgotten = reruns.filter((key) => forgets.has(key));
  const repeated = [...tasks, ...(await riskyTasksOfSteps(store, run, forgotten))];
  const childWorkflows = children.filter(({ task }) => hasSteps(task.state));
  const plans = await readBounded(store, childWorkflows, (child, store) =>
    planChild(store, decision, child, choiceBelow(retried, child.key), nesting),
  );
  const repeatingChildren = new Set(
    childWorkflows.filter((_, index) => plans[index]?.repeatsWork).map(({ key }) => key),
  );
  const aboutTasks = atMostOnceWarnings(run, repeated, path, reusableCalls);
  const aboutSteps = repeatWarnings(decision, path);
  const own: Subplan = {
    reruns: namesInPlan(run, reruns, path),
    keeps: namesInPlan(run, keeps, path),
    warnings: [
      ...aboutTasks,
      ...retryWarnings(decision, path),
      ...aboutSteps,
      ...aboutKeptAnswers(decision, path, earlierReruns, repeatingChildren),
      ...(from === undefined ? [] : aboutRetryFrom(decision, path)),
      ...(await forgottenNodeWarnings(store, withoutSteps)),
    ],
    mayRepeatDoneWork: aboutTasks.length + aboutSteps.length > 0,
    lateResults,
    cautioned: [...repeatsAmong(repeated, reusableCalls), ...repeatedFunctions(decision, path)],
    needsFrom: neededFrom(decision, path),
    expiresAt: earliestExpiry(tasks.map(({ spec }) => spec).filter(({ dated }) => dated)),
    repeatsWork: forgotten.some((key) => hasVisibleOutcome(run, key)),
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
    cautioned: plans.flatMap(({ cautioned = [] }) => cautioned),
    mayRepeatDoneWork: plans.some(({ mayRepeatDoneWork }) => mayRepeatDoneWork),
    repeatsWork: plans.some(({ repeatsWork }) => repeatsWork),
  };
}

/**
 * A chunk is one task for several inputs of a map, and its result records which have failed. If
 * that result is encrypted, the plan cannot tell what runs again, although the worker that retries
 * the chunk can.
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
  const wrong = rerun.find((name) => selectedAmong(reruns, name).length === 0);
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
async function childrenOf(
  store: Store,
  { run, reruns, forgets }: Pick<StepsDecision, "run" | "reruns" | "forgets">,
): Promise<Child[]> {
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
  { path, earlierReruns }: Nesting,
): Promise<Subplan> {
  const childPath = [...path, ...namesInPlan(run, [key], [])];
  const earlier = reruns.filter((other) => {
    const end = endOfStep(run, other);
    return other !== key && end !== undefined && startedAfter(run, key, end);
  });
  const visible = earlier.filter((other) => hasVisibleOutcome(run, other));
  const names = namesInPlan(run, visible, path);
  const child = await readEndedRun(store, task, run.amendment);
  const nesting = { path: childPath, earlierReruns: [...earlierReruns, ...names] };
  const plan = await planSteps(store, child, edit, nesting);
  const hasFinishedWork = plan.keeps.length > 0 || loopRound(task.spec) > 1;
  if (!hasFinishedWork || isUndoing(child.task.state) || earlier.length === 0) return plan;
  const warning =
    `The child workflow ${shown(childPath.join("/"))} ran after ${quotedNames(namesInPlan(run, earlier, path))}` +
    ", which the retry reruns. It repeats its finished steps if its input changes, and keeps " +
    "them otherwise. If that is not safe, finish its work manually and resolve the step.";
  return { ...plan, warnings: [...plan.warnings, warning] };
}
