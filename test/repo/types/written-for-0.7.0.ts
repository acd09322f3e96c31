/** Code that compiles with 0.7.0, and must keep compiling. It never runs. */
import {
  type AlertPost,
  type AlertSender,
  type App,
  type AppPromise,
  createApp,
  defineTask,
  ReplayDivergedError,
  type ReplayGroup,
  type ReplayMode,
  type ReplayReport,
  type ScheduleEdit,
} from "etask";

declare function notify(text: string, signal?: AbortSignal): Promise<void>;

const replay: ReplayMode = "strict";
const order = defineTask({
  name: "order",
  replay,
  run: (id: string, ctx) => ctx.step("charge", () => id, { undo: () => notify(id) }),
});

const send: AlertSender = ({ text }, { signal }) => notify(text, signal);
const post: AlertPost = { text: "etask", findings: [{ id: "a", code: "b", status: "resolved" }] };
export const sent = send(post, { signal: AbortSignal.abort() });

const opening: AppPromise<App> = createApp({ tasks: [order], replay, alerts: { send } });
export const opened: Promise<App> = opening;
export const closed: Promise<void> = opening.close();

const STOPS_DEPLOY: Record<ReplayGroup["effect"], boolean> = {
  pause: true,
  fail: true,
  continue: false,
  wait: false,
};

export const clean: ReplayReport = { checked: 0, affected: 0, groups: [] };

export async function affectedIds(app: App): Promise<string[]> {
  const { groups } = await app.tasks.replay(
    { name: "order" },
    { timeout: "5s", onProgress: ({ checked }) => notify(checked.toFixed()) },
  );
  return groups.filter(({ effect }) => STOPS_DEPLOY[effect]).flatMap(({ ids }) => ids);
}

export function codeOf(error: unknown): "REPLAY_DIVERGED" | undefined {
  return error instanceof ReplayDivergedError ? error.code : undefined;
}

export async function operate(app: App, undo: boolean): Promise<void> {
  await (await order.delay("a")).cancel({ undo });
  await app.tasks.cancelMany({ name: "order" }, { undo: false, dryRun: true });
  const edit: ScheduleEdit = { cron: "0 4 * * *", input: "b", priority: 9 };
  await app.schedules.edit("nightly", edit);
}

type Sorted = string[] & { brand: "Sorted" };
const sort = defineTask({ name: "sort", run: (names: string[]) => names.sort() as Sorted });

export async function sorted(): Promise<Sorted> {
  return (await sort.delay(["b", "a"])).result();
}
