/**
 * A check of `etask doctor` for schedules and limits that are in the store, but that no live worker
 * or Beat declares.
 *
 * It warns if the stored definition differs from the code that last opened the app, whose
 * definition the store `refused` as an earlier one. It also warns if a schedule starts a task type
 * that no worker has. These checks raise no alerts, because a deployment whose workers are scaled
 * to zero looks the same.
 */

import { readDeclarers } from "../broker/declarations/live-declarers.ts";
import { isSetByHand } from "../broker/limits/declare-limits.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import type { StoredSchedule } from "../schedule/change-schedule.ts";
import { readRunning, withoutWorker } from "../schedule/dropped-schedules.ts";
import { PageReader } from "../store/page-reader.ts";
import type { Entry, Store } from "../store/store.ts";
import { numberText } from "../task/define/limit-options.ts";
import { beforeHeartbeat, nameOfKey, scheduleKey } from "../task/keys/keyspace.ts";
import { LIMITS_RANGE } from "../task/keys/limit-keys.ts";
import { readWorkers } from "../task/read/live-workers.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeLimit } from "../task/records/limit-record.ts";
import { advise, type Finding, firstFindings, ok, warning } from "./finding.ts";
import { ownWorkerAdvice } from "./worker-advice.ts";

const NOTES_MAX = 10;

/** Checks the first 1,000 schedules and limits. */
export async function checkUnattended(store: Store): Promise<Finding[]> {
  const [schedules, limits, declarers, workers] = await Promise.all([
    readRunning(store),
    new PageReader(store).range(beforeHeartbeat(LIMITS_RANGE)),
    readDeclarers(store),
    readWorkers(store),
  ]);
  const undeclared = schedules.filter(({ name }) => !declarers.has(scheduleKey(name)));
  const orphanLimits = limits.entries.filter(({ key }) => !declarers.has(key));
  const refusals = [...undeclared.flatMap(refusedSchedule), ...orphanLimits.flatMap(refusedLimit)];
  const refused = firstFindings(refusals, "definition");
  // With no worker at all, another check reports that, and every schedule would be listed here.
  if (workers.length === 0) return refused;
  const unknown = firstFindings(withoutWorker(schedules, workers).map(unknownTask), "schedule");
  return [...refused, ...unknown, ...undeclared.flatMap(undeclaredNote).slice(0, NOTES_MAX)];
}

function refusedSchedule({ name, record: { declared } }: StoredSchedule): Finding[] {
  if (!declared?.refused) return [];
  const version = `Its version must be at least ${declared.version}`;
  return [refusalFinding("schedule", name, declared.version ? [version] : [])];
}

function refusedLimit(entry: Entry): Finding[] {
  const settings = readOr(entry, decodeLimit);
  if (!settings?.declared?.refused || isSetByHand(settings)) return [];
  const stored = `The stored number is ${numberText(settings)}`;
  return [refusalFinding("limit", nameOfKey(entry.key), [stored])];
}

function refusalFinding(kind: "schedule" | "limit", name: string, details: string[]): Finding {
  const headline = `${kind} ${name} is not stored as the last program that opened its app declares it`;
  const cause =
    "That program has an earlier definition, which returns only through a worker or Beat";
  const statement = { headline, cause, details, subject: { kind, name } };
  const finding = warning("definition-differs", statement, OPERATING_STEPS.startDeclarer());
  return { ...finding, key: `definition of ${kind} ${name}` };
}

function unknownTask({ name, record: { definition } }: StoredSchedule): Finding {
  const headline = `schedule ${name} starts the task ${definition.task}, which no live worker has`;
  const statement = { headline, subject: { kind: "schedule", name } } as const;
  const advice = definition.ownWorker
    ? ownWorkerAdvice()
    : advise(OPERATING_STEPS.addScheduledTask(), `etask schedules get ${name}`);
  const finding = warning("schedule-task-unknown", statement, advice);
  return { ...finding, key: `task of schedule ${name}` };
}

/**
 * A note about a schedule that runs although no worker or Beat declares it. It is not a warning,
 * because a web server may still declare the schedule, and the store does not show that.
 */
function undeclaredNote({ name, record: { declared } }: StoredSchedule): Finding[] {
  if (!declared || declared.refused || declared.droppedAt !== undefined) return [];
  return [ok("definitions", `schedule ${name} runs, but no live worker or Beat declares it`)];
}
