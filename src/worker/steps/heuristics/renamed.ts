/**
 * Heuristic: finds steps that seem to have been renamed. It changes nothing that runs.
 *
 * The code may have changed while the task slept. If a step is done and a new one is in its place,
 * it is probably done a second time, which must be reported. If there is no new step in its place,
 * nothing is reported. Findings are stored with the attempt's outcome, so each is reported once.
 */
import { publish } from "../../../base/events/events.ts";
import type { Revision } from "../../../store/store.ts";
import type { StepMisusedError } from "../../../task/define/steps.ts";
import { isRaceKey } from "../../../task/keys/step-keys.ts";
import { generationOf } from "../../../task/records/current.ts";
import { failedIn, hasSucceeded } from "../../../task/steps/manual-retry.ts";
import type { StoredStep } from "../../../task/steps/step-record.ts";
import { otherEachTime } from "../engine/misuse.ts";
import type { Engine, Step } from "../engine/step.ts";
import { losersIn } from "./late-branches.ts";

/** Most calls in a row that may start other steps than the call before. */
const LAPS_MAX = 5;

/** Only steps of the same sort can take each other's place. */
const SORTS = { function: "work", task: "work", tasks: "work", time: "time", signal: "signal" };

interface ReviewedWorkflow extends Engine {
  /** This call of the handler has been counted towards {@link LAPS_MAX}. */
  hasCountedLap: boolean;
}

/** A requested step; `created` is `Infinity` if it has no record from before. */
interface Requested {
  readonly step: Step;
  readonly created: Revision;
  readonly turn: number;
}

/**
 * Called when the handler has ended (`isOver`) or its task is about to sleep. `turns` says after
 * how many events each step was requested. Returns an error if the names change in every call.
 */
export function reportRenamed(
  flow: ReviewedWorkflow,
  turns: ReadonlyMap<string, number>,
  isOver: boolean,
): StepMisusedError | undefined {
  const { journal, history, steps, host } = flow;
  const lost = losersIn(history);
  const missing = [...history.records]
    .filter(([key]) => !steps.has(key) && !lost.has(key) && !isRaceKey(key))
    .sort(([, one], [, other]) => one.created - other.created);
  const misuse = countLap(flow, missing);
  if (missing.length === 0) return undefined;
  const requested = [...steps.values()].map((step): Requested => {
    const created = history.records.get(step.key)?.created ?? Number.POSITIVE_INFINITY;
    return { step, created, turn: turns.get(step.key) ?? 0 };
  });
  requested.sort((one, other) => (one.created === other.created ? 0 : one.created - other.created));
  const failedAt = firstRetriedFailure(flow);
  for (const [key, stored] of missing) {
    const { record, created } = stored;
    const passed = new Map(Object.entries(journal.passed.steps));
    // A step that followed a failure may be needless after a retry, although the code is unchanged.
    const isKept = generationOf(record) < journal.generation;
    const mayBeNeedless = isKept && created > failedAt;
    // A step that a retry repeats is newer than those it keeps, so their order shows nothing.
    const mayComeLater = isKept && !isOver && host.spec.forgot !== undefined;
    if (passed.get(key)?.instead !== undefined || mayBeNeedless || mayComeLater) continue;
    if (!hasSucceeded(stored, journal.tasks.get(key))) continue;
    const replacing = new Set([...passed.values()].map(({ instead }) => instead));
    const free = requested.filter(({ step }) => !replacing.has(step.name));
    const instead = inPlaceOf(stored, free, isOver);
    if (instead === undefined) continue;
    passed.set(key, { ...passed.get(key), instead });
    journal.passed = { ...journal.passed, steps: Object.fromEntries(passed) };
    const about = { id: host.attempt.id, name: host.spec.name };
    publish("etask:task:step-passed-by", { ...about, step: record.name ?? key, instead });
  }
  return misuse;
}

/**
 * A deploy renames many steps, but only once. If call after call misses steps of the call before
 * and starts others, their names depend on the time or on chance.
 */
function countLap(
  flow: ReviewedWorkflow,
  missing: readonly (readonly [key: string, stored: StoredStep])[],
): StepMisusedError | undefined {
  const { journal, history, steps } = flow;
  const begun = [...steps.keys()].filter((key) => !history.records.has(key));
  if (begun.length === 0 || flow.hasCountedLap) return undefined;
  flow.hasCountedLap = true;
  const last = Math.max(0, ...[...history.records.values()].map(({ record }) => record.fence));
  const wasted = missing.filter(([, { record }]) => record.fence === last).map(([key]) => key);
  const { laps: before = 0 } = journal.passed;
  // After the error, the count starts again for a retry.
  const laps = wasted.length === 0 ? 0 : (before + 1) % LAPS_MAX;
  if (laps !== before) journal.passed = { ...journal.passed, laps };
  return wasted.length > 0 && laps === 0 ? otherEachTime(wasted, begun) : undefined;
}

/** The revision at which the first step was recorded that had failed before a manual retry. */
function firstRetriedFailure({ journal, history }: ReviewedWorkflow): Revision {
  const failed = [...history.records].filter(([key, stored]) => {
    const task = journal.tasks.get(key);
    const generation = generationOf(task?.state ?? stored.record);
    return generation > 1 || stored.record.failed || failedIn(stored, task) !== undefined;
  });
  return Math.min(...failed.map(([, { created }]) => created));
}

/**
 * The name of the step that the handler requests in place of a recorded one. It is newer than the
 * steps recorded after that one, but requested no later than these. They also show that the handler
 * has passed that place, unless it has ended.
 */
function inPlaceOf(
  { record, created }: StoredStep,
  requested: readonly Requested[],
  isOver: boolean,
): string | undefined {
  let found: Requested | undefined;
  let [first, last] = [Number.POSITIVE_INFINITY, isOver ? Number.POSITIVE_INFINITY : -1];
  for (const each of requested) {
    if (each.created <= created) continue;
    const { turn, step } = each;
    const isAlike = step.kind !== "race" && SORTS[step.kind] === SORTS[record.kind];
    if (isAlike && turn <= first && turn <= last && turn < (found?.turn ?? turn + 1)) found = each;
    if (each.created === Number.POSITIVE_INFINITY) continue;
    first = Math.min(first, turn);
    last = Math.max(last, turn);
  }
  return found?.step.name;
}
