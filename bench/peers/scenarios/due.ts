import { latencyFigures } from "../figures.ts";
import { endedBy, SLACK_MS } from "../stage.ts";
import { BYTES, type Scenario } from "./scenario.ts";

/** Time enough for every contender to enqueue the tasks before they are due. */
const AHEAD_MS = 700;

/** Those that look for due tasks now and then do so at least every two seconds. */
const LATE_MS_MAX = 5_000;

/** How late delayed tasks start when many are due at once. */
export const due: Scenario = {
  name: "due",
  about:
    "Delayed tasks that are all due at the same moment, for one idle worker process, several " +
    "times over. Start: from that moment to the first line of the handler.",
  variants: ({ due: { count, times } }) => [
    {
      key: "due",
      title: `Lateness, ${count.toLocaleString("en-US")} tasks due at once`,
      forMs: times * (AHEAD_MS + LATE_MS_MAX),
      side: true,
      run: async (stage) => {
        const [producer, workers] = await Promise.all([stage.producer(), stage.workers()]);
        const queue = await stage.queue("due");
        const work = { queue, concurrency: stage.contender.concurrency };
        await Promise.all(workers.map((worker) => worker.ask("work", work, SLACK_MS)));
        for (let time = 1; time <= times; time += 1) {
          await stage.settle();
          const dueAt = Date.now() + AHEAD_MS;
          const load = { queue, count, bytes: BYTES, forMs: AHEAD_MS, dueAt, at: dueAt };
          await producer.ask("bulk", load, SLACK_MS);
          if (Date.now() >= dueAt) throw new Error("They were due before they were enqueued.");
          await stage.finished(workers, time * count, AHEAD_MS + LATE_MS_MAX);
          const missing = time * count - endedBy(workers).finished;
          if (missing > 0) throw new Error(`${missing} have not ended.`);
        }
        const [reply] = await stage.stop(workers);
        return latencyFigures(reply?.starts, undefined);
      },
    },
  ],
};
