import { requireKnownKeys } from "../../base/options.ts";
import type { Act } from "../../client/contract.ts";
import { type ActionHandler, type ActWorld, acted, ifSeen, isGiven } from "./act.ts";

type OnQueue = Extract<Act, { readonly queue: string; readonly settings?: unknown }>;
type OnLimit = Extract<Act, { readonly limit: string }>;
type OnAgent = Extract<Act, { readonly agent: string }>;
type OnSchedule = Extract<Act, { readonly schedule: string }>;

const SETTINGS = ["retry", "timeout", "retention", "order", "concurrency", "keep"];

/** The actions on queues, limits, agents and schedules. */
export const OTHER_ACTION_HANDLERS: Readonly<
  Record<OnQueue["action"], ActionHandler<OnQueue>> &
    Record<OnLimit["action"], ActionHandler<OnLimit>> &
    Record<OnAgent["action"], ActionHandler<OnAgent>> &
    Record<OnSchedule["action"], ActionHandler<OnSchedule>>
> = {
  pause: onQueue("pause", ({ app, by }, { queue, reason, ...seen }) =>
    app.queues.pause(queue, { ...(reason && { reason }), ...(by && { by }), ...ifSeen(seen) }),
  ),
  resume: onQueue("pause", ({ app }, { queue, ...seen }) => app.queues.resume(queue, ifSeen(seen))),
  purge: onQueue("purge", ({ app }, { queue }) => app.queues.purge(queue, { confirm: queue })),
  configure: onQueue("configure", ({ app }, { queue, settings, ...seen }) => {
    requireKnownKeys("settings", settings as object, SETTINGS);
    return app.queues.set(queue, { ...settings, ...ifSeen(seen) } as never);
  }),
  setLimit: onLimit("configure", ({ app }, { limit, number, ...given }) => {
    requireKnownKeys("number", number as object, ["running", "unfinished", "starts", "ready"]);
    return app.limits.set(limit, { ...number, ...ofKey(given), ...ifSeen(given) });
  }),
  pauseLimit: onLimit("pause", ({ app, by }, { limit, for: time, reason, ...given }) =>
    app.limits.pause(limit, {
      ...(isGiven(time) && { for: time }),
      ...(reason && { reason }),
      ...(by && { by }),
      ...ofKey(given),
      ...ifSeen(given),
    }),
  ),
  resumeLimit: onLimit("pause", ({ app }, { limit, ...given }) =>
    app.limits.resume(limit, { ...ofKey(given), ...ifSeen(given) }),
  ),
  drainAgent: {
    right: "pause",
    act: async ({ app, by }, { agent, reason }) => {
      await app.agents.drain(agent, { ...(reason && { reason }), ...(by && { by }) });
      return acted([agent]);
    },
  },
  resumeAgent: {
    right: "pause",
    act: async ({ app }, { agent }) => acted((await app.agents.resume(agent)) ? [agent] : []),
  },
  trigger: onSchedule(async ({ app }, { schedule }) => (await app.schedules.trigger(schedule)).id),
  pauseSchedule: onSchedule(async ({ app, by }, { schedule, reason, ...seen }) => {
    const note = { ...(reason && { reason }), ...(by && { by }), ...ifSeen(seen) };
    return (await app.schedules.pause(schedule, note)).name;
  }),
  resumeSchedule: onSchedule(
    async ({ app }, { schedule, ...seen }) =>
      (await app.schedules.resume(schedule, ifSeen(seen))).name,
  ),
  removeSchedule: {
    right: "schedules",
    act: async ({ app }, { schedule }) =>
      acted((await app.schedules.remove(schedule)) ? [schedule] : []),
  },
};

function onQueue(
  right: ActionHandler<OnQueue>["right"],
  act: (world: ActWorld, given: OnQueue) => Promise<unknown>,
): ActionHandler<OnQueue> {
  return {
    right,
    act: async (world, given) => {
      await act(world, given);
      return acted([given.queue]);
    },
  };
}

function onLimit(
  right: ActionHandler<OnLimit>["right"],
  act: (world: ActWorld, given: OnLimit) => Promise<unknown>,
): ActionHandler<OnLimit> {
  return {
    right,
    act: async (world, given) => {
      await act(world, given);
      return acted([given.key === undefined ? given.limit : `${given.limit} for ${given.key}`]);
    },
  };
}

function ofKey({ key }: Pick<OnLimit, "key">): { readonly key?: string } {
  return key === undefined ? {} : { key };
}

function onSchedule(
  act: (world: ActWorld, given: OnSchedule) => Promise<string>,
): ActionHandler<OnSchedule> {
  return { right: "schedules", act: async (world, given) => acted([await act(world, given)]) };
}
