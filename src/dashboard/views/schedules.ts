import type { ScheduleAnswer, ScheduleList } from "../../client/contract.ts";
import type { ScheduleView } from "../../index.ts";
import { viewOf } from "../../task/read/view.ts";
import { NotFound } from "../refusal.ts";
import { momentOf, type View, type ViewWorld } from "./view.ts";

const SCHEDULES_MAX = 500;
const NEXT = 10;

/** `GET api/schedules` */
export const SCHEDULES: View = {
  right: "read",
  fresh: 1_000,
  read: async (world) => {
    const { app, past } = world;
    const { items, cursor } = await app.schedules.list({ limit: SCHEDULES_MAX, ...past });
    const shown = items.map((schedule) => seen(schedule, world)) as unknown as ScheduleList["rows"];
    return { rows: shown, more: cursor !== undefined, ...momentOf(world) } satisfies ScheduleList;
  },
};

/** `GET api/schedule?name=` */
export const SCHEDULE: View = {
  right: "read",
  read: async (world) => {
    const { app, past, query } = world;
    const name = query.get("name") ?? "";
    const found = await app.schedules.get(name, past);
    if (!found) throw new NotFound(`There is no schedule ${name}.`);
    const next = (await app.schedules.preview(name, NEXT)).map((date) => date.toISOString());
    const shown = seen(found, world) as unknown as ScheduleAnswer["schedule"];
    return { schedule: shown, next, ...momentOf(world) } satisfies ScheduleAnswer;
  },
};

/** The input of a schedule is redacted like that of its tasks. */
function seen(schedule: ScheduleView, { redact }: ViewWorld): ScheduleView {
  const { name, task, queue, priority, createdAt, nextRun = createdAt, revision } = schedule;
  const spec = {
    ...{ id: name, name: task, queue, priority, headers: schedule.headers },
    ...(schedule.input !== undefined && { input: schedule.input }),
    schedule: { name, tick: nextRun.getTime() },
    createdAt: createdAt.getTime(),
  };
  const { input, headers } = redact(viewOf({ spec, revision }));
  return { ...schedule, input, headers };
}
