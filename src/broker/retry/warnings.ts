/** What a person must check before a manual retry, because the history cannot tell. */
import { firstFew } from "../../base/text/first-few.ts";
import { shown } from "../../base/values/options.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { racesIn } from "../../task/step-record.ts";
import { undosIn } from "../../task/undo.ts";
import { nameInPlan, type StepsDecision, stepsOfRun } from "./decision.ts";
import { type EndedRun, endOfStep, hasDoneWork, nameOfStep } from "./ended-run.ts";
import { hasTimedOut } from "./failure-responses.ts";

/** The most names that one warning lists. */
export const NAMES_SHOWN = 5;

/** The names of steps, each below `path`: the names of the steps above their workflow. */
export function namesInPlan(
  run: EndedRun,
  keys: readonly string[],
  path: readonly string[],
): string[] {
  return keys.map((key) => [...path, nameInPlan(run, key)].join("/"));
}

/** The first few names, for a sentence. */
export function quotedNames(names: readonly string[]): string {
  return firstFew(
    names.map((name) => shown(name)),
    NAMES_SHOWN,
  );
}

/** All warnings about the history of one workflow. */
export function retryWarnings(decision: StepsDecision, path: readonly string[]): string[] {
  const kinds = [aboutStaleSteps, aboutResponses, aboutHandledFailures, aboutRepeatedWork];
  return kinds.flatMap((warn) => warn(decision, path));
}

/**
 * The warning about tasks with `atMostOnce` that run again although they may have done their work:
 * those that were cancelled while they ran, and those of a map whose outcome is unknown.
 */
export function aboutInterruptedTasks(
  { run }: StepsDecision,
  repeated: readonly StoredTask[],
): string[] {
  // A step with an unknown outcome has its own warning, because it can be resolved.
  const steps = new Set(Array.from(run.tasks.values(), ({ id }) => id));
  const ids = repeated
    .filter((task) => wasCancelledMidway(task) || (hasUnknownOutcome(task) && !steps.has(task.id)))
    .map(({ id }) => id);
  if (ids.length === 0) return [];
  return [
    `The retry reruns ${firstFew(ids, NAMES_SHOWN)}, which has atMostOnce and was interrupted, ` +
      "so its outcome is unknown. Check whether the work was done, and reverse it first if it was.",
  ];
}

/**
 * The warning about `from` after the handler's own error. No step has failed, so the history shows
 * neither which result led to the error, nor which steps were a response to it.
 */
export function aboutRetryFrom(decision: StepsDecision, path: readonly string[]): string[] {
  const { run, forgets, keeps, undone, responded } = decision;
  if (!hasOwnError(run) || run.wasStopped) return [];
  const list = (keys: readonly string[]) => quotedNames(namesInPlan(run, keys, path));
  const done = stepsOfRun(run).filter((key) => hasDoneWork(run, key) && !undone.includes(key));
  const repeated = done.filter((key) => forgets.has(key));
  const kept = done.filter((key) => keeps.includes(key));
  if (repeated.length === 0) return [];
  const again =
    `The retry repeats ${list(repeated)}, which has succeeded and was not undone, with a new ` +
    "idempotency key. Check that this is wanted.";
  if (kept.length === 0 || responded) return [again];
  return [
    `${again} It keeps ${list(kept)}: if such a step has led to the error, or was reversed later, ` +
      "as a refund reverses a charge, retry from that step instead.",
  ];
}

function hasUnknownOutcome(task: StoredTask | undefined): boolean {
  return task?.state?.error?.code === "OUTCOME_UNKNOWN";
}

function wasCancelledMidway({ spec, state }: StoredTask): boolean {
  if (!spec.atMostOnce || state?.state !== "cancelled") return false;
  const { attempt, spent = 0, unbegun = 0, accepted = 0 } = state;
  return attempt > spent + unbegun && (spec.agent === undefined || accepted > 0);
}

function aboutStaleSteps(decision: StepsDecision, path: readonly string[]): string[] {
  const { run, reruns, stale, undone } = decision;
  const list = (keys: readonly string[]) => quotedNames(namesInPlan(run, keys, path));
  const resumed = stale.filter((key) => reruns.includes(key));
  const kept = stale.filter((key) => !resumed.includes(key));
  const warnings = [];
  if (kept.length > 0) {
    // A step that an earlier retry has kept is older than the undone one.
    const older = stale.find((key) => run.task.spec.retried?.stale.includes(key));
    const from = nameOfStep(run, older ?? (undone[0] as string));
    // `from` would also repeat a whole child, all tasks of a map, and work with atMostOnce.
    const isTooBroad =
      path.length > 0 ||
      stale.some((key) => isMap(run, key) || run.tasks.get(key)?.spec.atMostOnce);
    const all = isTooBroad ? "" : ` If all of them must, retry from ${shown(from)}.`;
    warnings.push(
      `The retry keeps the work of ${list(kept)}, which ran after the undone ${list(undone)}. ` +
        `Pass --rerun STEP for each step that must now be done a second time.${all}`,
    );
  }
  if (resumed.length > 0) {
    warnings.push(
      `The retry continues the map ${list(resumed)}, which ran after the undone ${list(undone)}, ` +
        "and may use its old inputs. If these refer to what was undone, do not retry: start a " +
        "new workflow for the inputs that have not succeeded.",
    );
  }
  return warnings;
}

function aboutResponses({ run, responded }: StepsDecision, path: readonly string[]): string[] {
  if (!responded) return [];
  const { reversible, responses, failures } = responded;
  const list = (keys: readonly string[]) => quotedNames(namesInPlan(run, keys, path));
  return [
    `The retry keeps ${list(reversible)}, although ${list(responses)} ran after the failure of ` +
      `${list(failures)}. Add --rerun STEP for each step that was reversed then, as a refund ` +
      "reverses a charge.",
  ];
}

function aboutHandledFailures(decision: StepsDecision, path: readonly string[]): string[] {
  const { run, fallback, keptFailures } = decision;
  const list = (keys: readonly string[]) => quotedNames(namesInPlan(run, keys, path));
  const warnings = [];
  if (fallback && fallback.length > 0) {
    warnings.push(
      `The retry reruns the failures of ${list(fallback)} although later steps have succeeded, ` +
        "because no step's failure ended the workflow. Check that no later step did that work.",
    );
  }
  if (fallback && keptFailures.length > 0 && hasOwnError(run)) {
    warnings.push(
      `The retry keeps the handled failures of ${list(keptFailures)}, so the handler may throw ` +
        `the same error. To rerun them, retry from ${shown(neededFrom(decision, path))}.`,
    );
  }
  return warnings;
}

function aboutRepeatedWork(decision: StepsDecision, path: readonly string[]): string[] {
  const { run, reruns, forgets, undone } = decision;
  const list = (keys: readonly string[]) => quotedNames(namesInPlan(run, keys, path));
  const warnings = [];
  const unknown = reruns.filter(
    (key) => hasUnknownOutcome(run.tasks.get(key)) && !undone.includes(key),
  );
  if (unknown.length > 0) {
    warnings.push(
      `The retry reruns ${list(unknown)}, whose outcome is unknown. Check whether the work was ` +
        "done, and resolve the step if it was.",
    );
  }
  const undos = undosIn(run.records);
  const cutOff = reruns.filter((key) => undos.get(key)?.record.result === "cut-off");
  if (cutOff.length > 0) {
    warnings.push(
      `The retry reruns ${list(cutOff)}, which was interrupted and not undone. If it took effect ` +
        "and is not idempotent, reverse it manually first.",
    );
  }
  const once = reruns.filter((key) => {
    const { spec, state } = run.tasks.get(key) ?? {};
    return spec?.atMostOnce && state?.state === "succeeded" && !undone.includes(key);
  });
  if (once.length > 0) {
    warnings.push(
      `The retry repeats ${list(once)}, which has atMostOnce, has succeeded and was not undone.`,
    );
  }
  // A plan lists an unfinished map under `reruns` whether it continues or starts over.
  const restarted = [...forgets].filter(
    (key) => isMap(run, key) && hasDoneWork(run, key) && !endOfStep(run, key)?.hasSucceeded,
  );
  if (restarted.length > 0) {
    warnings.push(
      `The retry starts the map ${list(restarted)} over, and repeats its successful tasks.`,
    );
  }
  return warnings;
}

function isMap({ records }: EndedRun, key: string): boolean {
  return records.get(key)?.record.kind === "tasks";
}

/** A workflow that a failed undo had stopped has the error of a step, although none has failed. */
function hasOwnError({ error }: EndedRun): boolean {
  return error !== undefined && error.code !== "STEP_FAILED";
}

/**
 * For a handler that threw its own error: the first failure that stays, or else the last wait if
 * that timed out, or else the last step.
 */
export function neededFrom(decision: StepsDecision, path: readonly string[]): string | undefined {
  const { run, fallback, keptFailures, keeps } = decision;
  if (!fallback || !hasOwnError(run)) return undefined;
  const lost = new Set(racesIn(run.records).flatMap((race) => race.lost));
  const ended = stepsOfRun(run).filter((key) => !lost.has(key) && endOfStep(run, key));
  const wait = ended.findLast((key) => run.records.get(key)?.record.kind === "signal");
  const last = wait !== undefined && hasTimedOut(run, wait) ? wait : ended.at(-1);
  const endsAlike = fallback.length === 0 && last !== undefined && keeps.includes(last);
  const key = keptFailures[0] ?? (endsAlike ? last : undefined);
  return key === undefined ? undefined : (path[0] ?? nameOfStep(run, key));
}
