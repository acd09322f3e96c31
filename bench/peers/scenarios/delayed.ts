import { drainMs, makeBacklog, makeWholeBacklog } from "./backlog.ts";
import type { Scenario } from "./scenario.ts";

/** Long after the benchmark is over. */
const DELAY_MS = 6 * 3_600_000;

/** What it costs that many tasks wait for their time. */
export const delayed: Scenario = {
  name: "delayed",
  about:
    "Tasks that are due in six hours are enqueued in bulk (filling); then, with these in the " +
    "store, a backlog of due tasks is processed.",
  variants: (sizes) => {
    const { delayed: count, fillMsMax: fillMs, drain } = sizes;
    return [
      {
        key: "delayed",
        title: `Process, with ${count.toLocaleString("en-US")} delayed tasks waiting`,
        forMs: fillMs + drainMs(sizes),
        side: true,
        run: async (stage) => {
          const filling = { count, fillMs, dueAt: Date.now() + DELAY_MS };
          const { queue, fill } = await makeWholeBacklog(stage, "delayed", filling);
          const ready = await makeBacklog(stage, "delayed", drain);
          const work = { queue, count: ready.count, forMs: drain.forMs };
          const { replies: _, ...figures } = await stage.drain(work);
          return { ...figures, fill };
        },
      },
    ];
  },
};
