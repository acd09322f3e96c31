/** Text output for schedules. */

import { byWhom } from "../base/by-whom.ts";
import { durationText } from "../base/duration.ts";
import type { ScheduleView } from "../index.ts";
import type { Output } from "./output.ts";
import { hostText } from "./task-text.ts";

/** When a schedule runs, in short. */
export function whenText({ every, cron, at, timeZone }: ScheduleView): string {
  if (every !== undefined) return `every ${durationText(every)}`;
  return cron === undefined ? `at ${timeText(at)}` : `${cron} ${timeZone}`;
}

/** A time in ISO 8601. Only intervals and single runs may have milliseconds; zeros are omitted. */
export function timeText(time: Date | undefined): string | undefined {
  return time?.toISOString().replace(".000Z", "Z");
}

/** Prints all details of a schedule. */
export function saySchedule(output: Output, schedule: ScheduleView): void {
  if (output.json) {
    output.record(schedule);
    return;
  }
  for (const [name, text] of linesOf(schedule)) output.line(`${name.padEnd(12)}${text}`);
  for (const { tick, id, state, triggered } of schedule.runs) {
    const how = triggered ? ", triggered" : "";
    output.line(`${"run".padEnd(12)}${timeText(tick)}  ${state}${how}  ${id}`);
  }
}

function linesOf(schedule: ScheduleView): [string, string][] {
  const { dst, jitter, catchUp, paused, declared, headers, buffered } = schedule;
  const { throttle, debounce } = schedule;
  const facts: Record<string, string | undefined> = {
    name: schedule.name,
    task: schedule.task,
    input: jsonText(schedule.input),
    when: whenText(schedule),
    dst: dst && `missing times ${dst.missing}, repeated times ${dst.repeated}`,
    jitter: jitter === 0 ? undefined : durationText(jitter),
    start: timeText(schedule.start),
    end: timeText(schedule.end),
    overlap: schedule.overlap,
    "catch-up": typeof catchUp === "number" ? durationText(catchUp) : catchUp,
    queue: schedule.queue,
    unique: schedule.unique,
    throttle: throttle && `${throttle.key}, one per ${durationText(throttle.perMs)}`,
    debounce: debounce && `${debounce.key}, after ${durationText(debounce.waitMs)}`,
    priority: String(schedule.priority),
    headers: Object.keys(headers).length === 0 ? undefined : jsonText(headers),
    "expires in": schedule.expiresIn === undefined ? undefined : durationText(schedule.expiresIn),
    "only when": hostText(schedule),
    "total time":
      schedule.totalTimeout === undefined ? undefined : durationText(schedule.totalTimeout),
    timeout: jsonText(schedule.timeout),
    retry: jsonText(schedule.retry),
    retention: jsonText(schedule.retention),
    declared: declared && `by the app ${declared.app}, version ${declared.version}`,
    paused: paused && pauseText(paused),
    "next run": timeText(schedule.nextRun),
    fired: String(schedule.fired),
    skipped: String(schedule.skipped),
    waiting: buffered.length === 0 ? undefined : buffered.map(timeText).join(" "),
  };
  return Object.entries(facts).flatMap(([name, text]) =>
    text === undefined ? [] : [[name, text]],
  );
}

function pauseText(paused: NonNullable<ScheduleView["paused"]>): string {
  return `since ${timeText(paused.at)}${byWhom(paused)}`;
}

function jsonText(value: unknown): string | undefined {
  return value === undefined ? undefined : JSON.stringify(value);
}
