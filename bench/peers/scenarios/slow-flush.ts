import { SLACK_MS, type Stage, WARM_UP } from "../stage.ts";
import { runFlow } from "./flow.ts";
import { BYTES, type Scenario, Unfit } from "./scenario.ts";

const FLUSH_MS = 2;
const CLIENTS = 24;

/** What a disk costs that is reached over a network, as those of managed servers are. */
export const slowFlush: Scenario = {
  name: "slow-flush",
  about:
    `Only on PostgreSQL: every flush of its log takes ${FLUSH_MS} ms longer (commit_delay). ` +
    `Transactions: ${CLIENTS} connections of one process each repeat BEGIN, one enqueue, COMMIT.`,
  variants: ({ flow, enqueue }) => [
    {
      key: "slow-light",
      title: `Latency, 200 tasks a second, flush of ${FLUSH_MS} ms`,
      forMs: WARM_UP.forMs + flow.forMs,
      run: async (stage) => {
        await slowDown(stage);
        return runFlow(stage, "light");
      },
    },
    {
      key: "slow-transactions",
      title: `Enqueue in ${CLIENTS} transactions at once, flush of ${FLUSH_MS} ms`,
      forMs: 2 * enqueue.forMs,
      run: async (stage) => {
        await slowDown(stage);
        const producer = await stage.producer();
        const queue = await stage.queue("transactions");
        const load = { queue, bytes: BYTES, inFlight: CLIENTS, inTransaction: true, ...enqueue };
        const send = () => producer.ask("enqueue", load, enqueue.forMs + SLACK_MS);
        await send();
        await stage.settle();
        let rate = 0;
        const costs = await stage.measure([producer], async () => {
          const { count, ms } = await send();
          rate = (count * 1_000) / ms;
          return count;
        });
        return { rate, ...costs };
      },
    },
  ],
};

async function slowDown({ servers }: Stage): Promise<void> {
  if (!servers.delayFlushes) throw new Unfit("it does not use PostgreSQL");
  await servers.delayFlushes(FLUSH_MS);
}
