/** Decides which steps a manual retry forgets (rule 12). */
import { InvalidOptionsError } from "../../base/errors.ts";
import { firstFew } from "../../base/first-few.ts";
import { inLanes } from "../../base/lanes.ts";
import { shown } from "../../base/options.ts";
import { getSince } from "../../store/read-since.ts";
import type { Revision, Store } from "../../store/store.ts";
import { ownKey, stepOfRecord, takeForgotten } from "../../task/forgotten-steps.ts";
import { compare, endOf, eventPosition } from "../../task/history-position.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { isRaceKey } from "../../task/keys/step-keys.ts";
import { readOr, type StoredTask } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import { type Position, type Remembered, racesIn, readAllSteps } from "../../task/step-record.ts";
import { undosIn } from "../../task/undo.ts";

/** How a step has ended. */
interface StepEnd {
  readonly position: Position;
  readonly revision: Revision;
  readonly hasSucceeded: boolean;
}

/**
 * The members that the spec of the next generation needs, so that the steps are new that were
 * undone, and those from `from` on.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if the task cannot be retried from that step.
 */
export async function forgetting(
  store: Store,
  task: StoredTask,
  from: string | undefined,
): Promise<Pick<SpecRecord, "round" | "forgot">> {
  const { id, spec, state, stateRevision } = task;
  if (from === undefined && !state?.undo) return {};
  const { records } = await readAllSteps(store, id, stateRevision);
  takeForgotten(spec, records);
  const undone = [...undosIn(records)].filter(([, { record }]) => record.result === "undone");
  const later = from === undefined ? [] : await stepsFrom(store, task, records, from);
  const keys = [...undone.map(([key]) => key), ...later];
  if (keys.length === 0) return {};
  const next = (state?.generation ?? 1) + 1;
  const forgot = Object.fromEntries(keys.map((key) => [ownKey(key), next]));
  return { round: spec.round ?? 1, forgot: { ...spec.forgot, ...forgot } };
}

/** The keys of a step, of what started after its end, and of the losers of races among that. */
async function stepsFrom(
  store: Store,
  task: StoredTask,
  records: ReadonlyMap<string, Remembered>,
  from: string,
): Promise<string[]> {
  const first = requireStep(task.id, records, from);
  const endOfStep = (key: string) => readEnd(store, task, key, records.get(key));
  const end = await endOfStep(first);
  if (!end) return [first];
  const later = [...records].filter(([key, { record, created }]) => {
    // A function that was cut off has only the record of its undo.
    if (stepOfRecord(key) !== key && records.has(stepOfRecord(key))) return false;
    // A task whose input is another step is requested early, and created later.
    if (record.kind === "task" && !record.direct && created >= end.revision) return true;
    return compare(record.askedAfter ?? endOf(created - 1), end.position) >= 0;
  });
  const losers = racesIn(new Map(later)).flatMap(({ lost, spared = [] }) => [...lost, ...spared]);
  const ends = await inLanes(losers, endOfStep);
  const stopped = losers.filter((_, index) => !ends[index]?.hasSucceeded);
  return [
    first,
    ...later.map(([key]) => stepOfRecord(key)),
    ...stopped.filter((key) => records.has(key)),
  ];
}

function requireStep(id: string, records: ReadonlyMap<string, Remembered>, from: string): string {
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

async function readEnd(
  store: Store,
  { id, stateRevision }: StoredTask,
  key: string,
  stored: Remembered | undefined,
): Promise<StepEnd | undefined> {
  if (stored?.record.done) {
    const position = eventPosition(key, stored);
    return { position, revision: stored.revision, hasSucceeded: !stored.record.error };
  }
  if (stored?.record.kind !== "task") return undefined;
  const entry = await getSince(store, taskKey(`${id}/${key}`, "state"), stateRevision);
  const { state } = (entry && readOr(entry, decodeState)) ?? {};
  if (!entry || !state || !isFinal(state)) return undefined;
  const revision = entry.modRevision;
  return { position: [revision, key, 0], revision, hasSucceeded: state === "succeeded" };
}
