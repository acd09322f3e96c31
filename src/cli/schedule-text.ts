/** Formats schedules for the `etask schedules` commands: in short for lists, and in full. */

import { byWhom } from "../base/text/by-whom.ts";
import { durationText } from "../base/time/duration.ts";
import type { ScheduleView } from "../index.ts";
import type { Cli } from "./cli.ts";
import type { Facts } from "./output.ts";
import { hostText, jsonText, tagWords } from "./task-text.ts";

/** When a schedule runs, in short. */
export function whenText({ every, cron, at, timeZone }: ScheduleView): string {
  if (every !== undefined) return `every ${durationText(every)}`;
  return cron === undefined ? `at ${timeText(at)}` : `${cron} ${timeZone}`;
}

/** A time in ISO 8601, without the milliseconds if they are zero. */
export function timeText(time: Date | undefined): string | undefined {
  return time?.toISOString().replace(".000Z", "Z");
}

/** Prints all details of a schedule. */
export function printSchedule({ output }: Cli, schedule: ScheduleView): void {
  output.facts(factsOf(schedule), 12);
  for (const { tick, id, state, triggered } of schedule.runs) {
    const how = triggered ? ", triggered" : "";
    output.facts({ run: `${timeText(tick)}  ${state}${how}  ${id}` }, 12);
  }
}

function factsOf(schedule: ScheduleView): Facts {
  const { dst, jitter, catchUp, paused, declared, headers, buffered } = schedule;
  const { throttle, debounce } = schedule;
  return {
    name: schedule.name,
    task: schedule.task,
    input: jsonText(schedule.input),
    tags: tagWords(schedule.tags),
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
    stopped: declared?.stopped ? "no running worker declares it" : undefined,
    "next run": timeText(schedule.nextRun) ?? endedText(schedule),
    fired: String(schedule.fired),
    skipped: String(schedule.skipped),
    waiting: buffered.length === 0 ? undefined : buffered.map(timeText).join(" "),
  };
}

/** Why a schedule has no next run, unless a pause or a stop says so. */
function endedText({ paused, declared, at, end }: ScheduleView): string | undefined {
  if (paused || declared?.stopped) return undefined;
  if (at) return "none: it runs only once";
  return end ? "none: no more run is due before its end" : "none";
}

function pauseText(paused: NonNullable<ScheduleView["paused"]>): string {
  return `since ${timeText(paused.at)}${byWhom(paused)}`;
}
