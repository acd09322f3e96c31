/**
 * The dashboard's list of schedules, and the details of one schedule with its next run times.
 *
 * A `View` is one read-only route of the dashboard: `right` is the permission that it needs,
 * `fresh` is how many milliseconds its response may be cached, and `momentOf` adds the revision and
 * time of the data.
 */

import type { ScheduleAnswer, ScheduleList } from "../../client/contract.ts";
import { redactedSchedule } from "../../schedule/schedule-view.ts";
import { NotFound } from "../refusal.ts";
import { momentOf, type View } from "./view.ts";

const SCHEDULES_MAX = 500;
const PREVIEWED_RUNS = 10;

/** `GET api/schedules` */
export const SCHEDULES: View = {
  right: "read",
  fresh: 1_000,
  read: async (deps) => {
    const { app, past } = deps;
    const { items, cursor } = await app.schedules.list({ limit: SCHEDULES_MAX, ...past });
    const shown = items.map((schedule) => redactedSchedule(schedule, deps.redact));
    const rows = shown as unknown as ScheduleList["rows"];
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
    const next = (await app.schedules.preview(name, PREVIEWED_RUNS)).map((date) =>
      date.toISOString(),
    );
    const shown = redactedSchedule(found, deps.redact) as unknown as ScheduleAnswer["schedule"];
    return { schedule: shown, next, ...momentOf(deps) } satisfies ScheduleAnswer;
  },
};
