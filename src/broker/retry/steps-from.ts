/**
 * Finds the steps that `retry({ from })` discards and runs as new steps: the named step, and every
 * step that started after it had ended (rule 12 of `worker/steps/engine/README.md`).
 *
 * Races need extra care. If a race is run again, the branches that it had stopped must start over
 * too. The functions here work with keys, which identify the records of a workflow's steps, undos
 * and races; `stepOfRecord` maps the key of an undo to that of its step.
 */
import { InvalidOptionsError } from "../../base/errors.ts";
import { shown } from "../../base/values/options.ts";
import { isNonStepKey } from "../../task/keys/step-keys.ts";
import { isCallbackWait, seedKeyOf } from "../../task/steps/callback-token.ts";
import { stepOfRecord } from "../../task/steps/forgotten-steps.ts";
import { compare, eventPosition } from "../../task/steps/history-position.ts";
import { raceIn, racesIn, type StoredStep } from "../../task/steps/step-record.ts";
import { type EndedRun, endOfStep, startedAfter } from "./ended-run.ts";
import { choiceText } from "./step-selectors.ts";

/**
 * The keys of step `from`, of the steps that started after its end, and of their races' losers.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if the task cannot be retried from that step.
 */
export function stepsFrom(run: EndedRun, from: string): string[] {
  const { task, records } = run;
  const first = beginningOf(run, requireStep(task.id, records, from));
  const end = endOfStep(run, first);
  if (!end) return [first];
  const later = [...records].filter(([key]) => {
    // Skip an undo's record if its step has one too. A `ctx.step` that was interrupted has none, so
    // its undo's record stands for it.
    if (stepOfRecord(key) !== key && records.has(stepOfRecord(key))) return false;
    return startedAfter(run, key, end);
  });
  const keys = later.map(([key]) => stepOfRecord(key));
  return [first, ...keys, ...restartedLosers(run, new Map(later))];
}

/**
 * The keys of the steps that start over because the races in `reopened` are run again: the losers
 * that have not succeeded. A race lists the losers that it has stopped as `lost`, and those that it
 * has left running as `spared`.
 */
export function restartedLosers(run: EndedRun, reopened: EndedRun["records"]): string[] {
  const { records } = run;
  const losers = racesIn(reopened).flatMap(({ lost, spared = [] }) => [...lost, ...spared]);
  const stopped = losers.filter((key) => records.has(key) && !endOfStep(run, key)?.hasSucceeded);
  const maps = [...reopened].flatMap(([key, stored]) => cancelledMaps(run, key, stored));
  // A step that has lost an earlier, inner race is not restarted (rule 6: losers stay stopped).
  const earlier = new Map([...records].filter(([key]) => !reopened.has(key)));
  const stillLost = new Set(racesIn(earlier).flatMap(({ lost }) => lost));
  const restarted = [...stopped, ...maps].filter((key) => !stillLost.has(key));
  return restarted.flatMap((key) => [beginningOf(run, key), key]);
}

/**
 * The key of the first record of a step, which is normally `key` itself. A callback has two
 * records: the creation of its token, and the wait. It begins with the token, so that a retry from
 * the callback also repeats the steps that have sent the token to somebody.
 */
export function beginningOf({ task, records }: EndedRun, key: string): string {
  const record = records.get(key)?.record;
  return record && isCallbackWait(key, record) ? seedKeyOf(task.spec, key) : key;
}

/**
 * The maps that have lost a race, and ended with failed tasks after it was decided. They need this
 * search because with `failures: "collect"`, the record of a cancelled map looks like a success.
 */
function cancelledMaps({ records }: EndedRun, raceKey: string, race: StoredStep): string[] {
  const lost = (isNonStepKey(raceKey) && raceIn(race)?.lost) || [];
  return lost.filter((key) => {
    const map = records.get(key);
    return map?.record.failed && compare(eventPosition(key, map), eventPosition(raceKey, race)) > 0;
  });
}

/** The key of the step named `from`. Throws if there is none, or if it has lost a race. */
function requireStep(id: string, records: ReadonlyMap<string, StoredStep>, from: string): string {
  const lost = new Set(racesIn(records).flatMap((race) => race.lost));
  const steps = [...records]
    .filter(([key]) => !isNonStepKey(key))
    .sort(([, one], [, other]) => one.created - other.created)
    .map(([key, { record }]) => ({ key, name: record.name ?? key }));
  const found =
    steps.find(({ name }) => name === from) ?? steps.find(({ name }) => `${name}#1` === from);
  if (found && !lost.has(found.key)) return found.key;
  const names = steps.filter(({ key }) => !lost.has(key)).map(({ name }) => name);
  const why = found ? `The step ${shown(from)} lost a race` : `There is no step ${shown(from)}`;
  const choice =
    names.length > 0 ? `Choose one of ${choiceText(names, 50)}` : "Retry it without from";
  throw new InvalidOptionsError(`from: ${why} in task ${id}. ${choice}; nothing was changed.`);
}
