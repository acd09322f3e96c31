/**
 * The plan of a manual retry: its decision (`broker/retry/decision.ts`) in names and sentences,
 * together with those for the child workflows that it retries.
 */
import { isDeepStrictEqual } from "node:util";
import { inLanes } from "../../base/async/lanes.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { isEnvelope } from "../../base/values/envelope.ts";
import { shown } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import type { RetryPlan } from "../../task/define/control.ts";
import { stepOfTask } from "../../task/forgotten-steps.ts";
import { forgottenNodeKey } from "../../task/keys/node-keys.ts";
import { isPaused } from "../../task/paused.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { isFinal } from "../../task/records/state.ts";
import { CHUNK_STEP } from "../../task/step-record.ts";
import { isUndoing, undosIn } from "../../task/undo.ts";
import { type Edit, editedSpec } from "../moves/edit.ts";
import { choiceBelow, decideRetry, type StepsDecision, stepsOfRun } from "./decision.ts";
import { endOfStep, readEndedRun, startedAfter } from "./ended-run.ts";
import { lateResultsOf } from "./late-calls.ts";
import { beginsAnew } from "./retry.ts";
import {
  aboutInterruptedTasks,
  aboutRetryFrom,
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

/** Reads what a retry of an ended task would do. `path`: the names of the steps above it. */
export async function planRetry(
  store: Store,
  task: StoredTask,
  edit: Edit,
  path: readonly string[] = [],
): Promise<PlanAndAdvice> {
  const run = await readEndedRun(store, task);
  const all = namesInPlan(run, stepsOfRun(run), path);
  if (path.length === 0 && isPaused(task.state)) return { reruns: [], keeps: all, warnings: [] };
  if (beginsAnew(task, edit)) return { reruns: all, keeps: [], warnings: [] };
  if (isUndoing(task.state)) {
    const open = [...undosIn(run.records)].filter(([, { record }]) => !record.done || record.error);
    const names = namesInPlan(
      run,
      open.map(([key]) => key),
      path,
    );
    return { reruns: names.map((name) => `undo of ${name}`), keeps: all, warnings: [] };
  }
  if (task.spec.chunk && all.length > 0 && isEnvelope(run.records.get(CHUNK_STEP)?.record.result)) {
    return { reruns: [], keeps: [], warnings: [encryptedChunksWarning(path)] };
  }
  const plans: PlanAndAdvice[] = [];
  const { histories, spec } = decideRetry(run, edit);
  const isSameCall =
    edit.from === undefined &&
    isDeepStrictEqual(editedSpec(task.spec, edit).input, task.spec.input);
  const own = isSameCall ? await lateResultsOf(store, [task]) : [];
  for (const decision of histories) {
    const retried = await childrenOf(store, decision);
    const children = retried.filter((child) => child.task.state?.steps === 1);
    const plain = retried.map((child) => child.task).filter(({ state }) => state?.steps !== 1);
    const lateResults = await lateResultsOf(store, plain);
    const repeated = plain.filter(({ id }) => !lateResults.some((late) => late.task === id));
    plans.push({
      reruns: namesInPlan(run, decision.reruns, path),
      keeps: namesInPlan(run, decision.keeps, path),
      warnings: [
        ...aboutInterruptedTasks(decision, repeated),
        ...retryWarnings(decision, path),
        ...(edit.from === undefined ? [] : aboutRetryFrom(decision, path)),
        ...(await forgottenNodeWarnings(store, plain)),
      ],
      lateResults,
      needsFrom: neededFrom(decision, path),
      expiresAt: earliestExpiry(
        retried.map((child) => child.task.spec).filter(({ dated }) => dated),
      ),
    });
    const plan = (child: Child) =>
      planChild(store, decision, child, choiceBelow(spec.retried, child.key), path);
    plans.push(...(await inLanes(children, plan)));
  }
  const merged = (list: "reruns" | "keeps" | "warnings") => [
    ...new Set(plans.flatMap((plan) => plan[list])),
  ];
  if (path.length === 0) requireListed(task.id, edit, merged("reruns"));
  const late = [...own, ...plans.flatMap(({ lateResults = [] }) => lateResults)];
  return {
    reruns: merged("reruns"),
    keeps: merged("keeps"),
    warnings: merged("warnings").slice(0, WARNINGS_MAX),
    ...(late.length > 0 && { lateResults: late.slice(0, LATE_RESULTS_MAX) }),
    needsFrom: plans.find(({ needsFrom }) => needsFrom !== undefined)?.needsFrom,
    expiresAt: earliestExpiry(plans),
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
  const found = await inLanes(steps, async ({ id, spec: { agent }, createRevision }) => {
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

/** The warning, if any, that a workflow may be taken by a worker that ignores its plan. */
export async function olderWorkersWarning(store: Store, { state }: StoredTask): Promise<string[]> {
  if (state?.steps !== 1) return [];
  const older = (await readWorkers(store)).filter(({ version }) => /^0\.[0-3]\./.test(version));
  if (older.length === 0) return [];
  const ids = older.map(({ id }) => id);
  return [
    `Workers older than 0.4.0 are live: ${firstFew(ids, NAMES_SHOWN)}. They may rerun or undo ` +
      "steps that this plan keeps. Upgrade them before you retry.",
  ];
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
  readonly task: StoredTask;
}

async function childrenOf(store: Store, { run, reruns, forgets }: StepsDecision): Promise<Child[]> {
  const { id, stateRevision: since } = run.task;
  const keys = reruns.filter((key) => !forgets.has(key));
  const children: Child[] = [];
  const add = (key: string, task: StoredTask | undefined) => {
    if (!task?.state) return;
    // A child that is still undoing its steps has no plan yet.
    if (isUndoing(task.state) && !isFinal(task.state.state)) return;
    if (task.spec.chunk || task.state.state !== "succeeded") children.push({ key, task });
  };
  for (const key of keys) add(key, run.tasks.get(key));
  const maps = new Set(keys.filter((key) => run.records.get(key)?.record.kind === "tasks"));
  if (maps.size === 0) return children;
  for await (const { task } of tasksBelow(store, id, { since })) {
    const key = stepOfTask(task.id.slice(id.length + 1), run.records);
    if (maps.has(key)) add(key, task);
  }
  return children;
}

async function planChild(
  store: Store,
  { run, reruns }: StepsDecision,
  { key, task }: Child,
  edit: Edit,
  path: readonly string[],
): Promise<PlanAndAdvice> {
  const own = [...path, ...namesInPlan(run, [key], [])];
  const plan = await planRetry(store, task, edit, own);
  const hasLooped = (task.spec.round ?? 1) > 1;
  if ((plan.keeps.length === 0 && !hasLooped) || isUndoing(task.state)) return plan;
  const earlier = reruns.filter((other) => {
    const end = endOfStep(run, other);
    return other !== key && end !== undefined && startedAfter(run, key, end);
  });
  if (earlier.length === 0) return plan;
  const warning =
    `The child workflow ${shown(own.join("/"))} ran after ${quotedNames(namesInPlan(run, earlier, path))}` +
    ", which the retry reruns. It repeats its finished steps if its input changes, and keeps " +
    "them otherwise. If that is not safe, finish its work manually and resolve the step.";
  return { ...plan, warnings: [...plan.warnings, warning] };
}
