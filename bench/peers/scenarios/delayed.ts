import { WARM_UP } from "../stage.ts";
import { drainMs, makeBacklog, makeWholeBacklog } from "./backlog.ts";
import { measureBulk } from "./bulk.ts";
import type { Scenario } from "./scenario.ts";

/** Long after the benchmark is over. */
const DELAY_MS = 6 * 3_600_000;

/** What it costs that many tasks wait for their time. */
export const delayed: Scenario = {
  name: "delayed",
  about:
    "Tasks that are due in six hours are enqueued in bulk. With many of them in the store " +
    "(filling), a backlog of due tasks is processed.",
  variants: (sizes) => {
    const { delayed: count, fillMsMax: fillMs, drain } = sizes;
    return [
      {
        key: "bulk-delayed",
        title: "Enqueue, bulk, delayed",
        forMs: WARM_UP.forMs + sizes.bulk.forMs,
        side: true,
        run: (stage) => measureBulk(stage, { ...sizes.bulk, dueAt: Date.now() + DELAY_MS }),
      },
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
