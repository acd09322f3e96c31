/**
 * The plan of a manual retry: its decision (`broker/retry/decision.ts`) in names and sentences,
 * with the plans of the child workflows that it retries.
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

/** A plan, with what `why` needs for its advice. */
export interface PlanAndAdvice extends RetryPlan {
  /** Set if the handler would get the same results as before: a `from` that changes them. */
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
  /** It repeats a step that has succeeded, at any depth. */
  readonly repeats?: boolean;
  /** What the cautions of the whole plan name. */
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
  if (isPaused(task.state)) {
    return { reruns: [], keeps: namesInPlan(run, stepsOfRun(run), []), warnings: [] };
  }
  const isSameCall = edit.from === undefined && !isOtherInput(task.spec, edit.input);
  const { lateResults, prospects } = await lateCallsOf(store, isSameCall ? [task] : []);
  // Whoever retries a task that has succeeded wants its work done again.
  const isOnce = run.task.state.state !== "succeeded" && !isUndoing(task.state);
  const warnings = isOnce ? atMostOnceWarnings(run, [run.task], [], prospects) : [];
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

/** What a plan says against its retry, if a bulk retry with these options skips the task. */
export function reasonsToSkip(
  { warnings, cautions = [] }: Pick<RetryPlan, "warnings" | "cautions">,
  options: { readonly skipWarnings?: boolean; readonly skipCautions?: boolean },
): Pick<RetryPlan, "warnings" | "cautions"> | undefined {
  if (options.skipCautions && cautions.length > 0) return { warnings, cautions };
  return options.skipWarnings && warnings.length > 0 ? { warnings } : undefined;
}

/** A failed undo does not hold a retry back, so a person has to decide about it. */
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
  const plain = tasks.filter(({ state }) => !hasSteps(state));
  // The call of a task that still runs is about to be stopped.
  const notRunning = plain.filter(({ open }) => open?.state !== "running");
  const { lateResults, prospects } = await lateCallsOf(store, notRunning);
  const forgotten = reruns.filter((key) => forgets.has(key));
  const repeated = [...tasks, ...(await forgottenAtMostOnce(store, run, forgotten))];
  const flows = children.filter(({ task }) => hasSteps(task.state));
  const plans = await readBounded(store, flows, (child, store) =>
    planChild(store, decision, child, choiceBelow(retried, child.key), position),
  );
  const within = flows.filter((_, index) => plans[index]?.repeats).map(({ key }) => key);
  const own: Subplan = {
    reruns: namesInPlan(run, reruns, path),
    keeps: namesInPlan(run, keeps, path),
    warnings: [
      ...atMostOnceWarnings(run, repeated, path, prospects),
      ...retryWarnings(decision, path),
      ...aboutKeptAnswers(decision, path, { above, within: [...new Set(within)] }),
      ...(from === undefined ? [] : aboutRetryFrom(decision, path)),
      ...(await forgottenNodeWarnings(store, plain)),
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

/** Which inputs of a chunk have failed is part of its result. The worker that retries it knows. */
function encryptedChunksWarning(path: readonly string[]): string {
  return (
    `This plan omits the steps within the chunks of ${shown(path.join("/"))}, because their ` +
    "results are encrypted. To see them, use the app's codec; give a command --app."
  );
}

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
