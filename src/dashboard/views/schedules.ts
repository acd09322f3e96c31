/** The dashboard's list of schedules, and the details of one schedule with its next run times. */

import type { ScheduleAnswer, ScheduleList } from "../../client/contract.ts";
import { redactedSchedule } from "../../schedule/schedule-view.ts";
import { hidesScheduleInput } from "../redaction.ts";
import { NotFound } from "../refusal.ts";
import { asSent, momentOf, type View } from "./view.ts";

const SCHEDULES_MAX = 500;
const PREVIEWED_RUNS = 10;

/** `GET api/schedules` */
export const SCHEDULES: View = {
  right: "read",
  read: async (deps) => {
    const { app, past } = deps;
    const { items, cursor } = await app.schedules.list({ limit: SCHEDULES_MAX, ...past });
    const rows = asSent(items.map((schedule) => redactedSchedule(schedule, deps.redact)));
    return { rows, more: cursor !== undefined, ...momentOf(deps) } satisfies ScheduleList;
  },
};

/** `GET api/schedule?name=` */
export const SCHEDULE: View = {
  right: "read",
  read: async (deps) => {
    const { app, past, query } = deps;
    const name = query.get("name") ?? "";
    const found = await app.schedules.get(name, past);
    if (!found) throw new NotFound(`There is no schedule ${name}.`);
    const isHalted = found.paused || found.declared?.stopped;
    const runs = isHalted ? [] : await app.schedules.preview(name, PREVIEWED_RUNS);
    const next = runs.map((date) => date.toISOString());
    // First, because `redact` may modify the input in place.
    const inputRedacted = deps.payloads && hidesScheduleInput(deps, found);
    const schedule = asSent(redactedSchedule(found, deps.redact));
    return { schedule, next, inputRedacted, ...momentOf(deps) } satisfies ScheduleAnswer;
  },
};
