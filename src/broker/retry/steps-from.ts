/** Finds the steps that `retry({ from })` starts afresh (rule 12 of the workflow engine). */
import { InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { shown } from "../../base/values/options.ts";
import { isRaceKey } from "../../task/keys/step-keys.ts";
import { isCallbackWait, seedKeyOf } from "../../task/steps/callback-token.ts";
import { stepOfRecord } from "../../task/steps/forgotten-steps.ts";
import { compare, eventPosition } from "../../task/steps/history-position.ts";
import { raceIn, racesIn, type StoredStep } from "../../task/steps/step-record.ts";
import { type EndedRun, endOfStep, startedAfter } from "./ended-run.ts";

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
    // A function that was cut off has only the record of its undo.
    if (stepOfRecord(key) !== key && records.has(stepOfRecord(key))) return false;
    return startedAfter(run, key, end);
  });
  const keys = later.map(([key]) => stepOfRecord(key));
  return [first, ...keys, ...restartedLosers(run, new Map(later))];
}

/** The steps that start over because the races among these records are run again. */
export function restartedLosers(run: EndedRun, reopened: EndedRun["records"]): string[] {
  const { records } = run;
  const losers = racesIn(reopened).flatMap(({ lost, spared = [] }) => [...lost, ...spared]);
  const stopped = losers.filter((key) => records.has(key) && !endOfStep(run, key)?.hasSucceeded);
  const maps = [...reopened].flatMap(([key, stored]) => cancelledMaps(run, key, stored));
  // What has lost an earlier, inner race stays lost (rule 6).
  const earlier = new Map([...records].filter(([key]) => !reopened.has(key)));
  const stillLost = new Set(racesIn(earlier).flatMap(({ lost }) => lost));
  const restarted = [...stopped, ...maps].filter((key) => !stillLost.has(key));
  return restarted.flatMap((key) => [beginningOf(run, key), key]);
}

/** A callback begins with its token, so the steps that have passed that on run again too. */
export function beginningOf({ task, records }: EndedRun, key: string): string {
  const record = records.get(key)?.record;
  return record && isCallbackWait(key, record) ? seedKeyOf(task.spec, key) : key;
}

/** The maps that a race has cancelled. With `"collect"`, their records look like a success. */
function cancelledMaps({ records }: EndedRun, raceKey: string, race: StoredStep): string[] {
  const lost = (isRaceKey(raceKey) && raceIn(race)?.lost) || [];
  return lost.filter((key) => {
    const map = records.get(key);
    return map?.record.failed && compare(eventPosition(key, map), eventPosition(raceKey, race)) > 0;
  });
}

function requireStep(id: string, records: ReadonlyMap<string, StoredStep>, from: string): string {
  const lost = new Set(racesIn(records).flatMap((race) => race.lost));
  const steps = [...records]
    .filter(([key]) => !isRaceKey(key))
    .sort(([, one], [, other]) => one.created - other.created)
    .map(([key, { record }]) => ({ key, name: record.name ?? key }));
  const found = steps.find(({ name }) => name === from);
  if (found && !lost.has(found.key)) return found.key;
  const names = steps.filter(({ key }) => !lost.has(key)).map(({ name }) => shown(name));
  const why = found ? `The step ${shown(from)} lost a race` : `There is no step ${shown(from)}`;
  const choice =
    names.length > 0 ? `Choose one of ${firstFew(names, 50)}` : "Retry it without from";
  throw new InvalidOptionsError(`from: ${why} in task ${id}. ${choice}; nothing was changed.`);
}
