import type { Figures } from "../figures.ts";
import type { Sizes } from "../sizes.ts";
import { SLACK_MS, type Stage, WARM_UP } from "../stage.ts";
import { BYTES, type Scenario } from "./scenario.ts";

/** Enqueueing many tasks a call. */
export const bulk: Scenario = {
  name: "bulk",
  about:
    "One producer process, bulk calls of 1,000 tasks, four at once; single calls one after the " +
    "other where there is no bulk call (Celery).",
  variants: ({ bulk: size }) => [
    {
      key: "bulk",
      title: "Enqueue, bulk",
      forMs: WARM_UP.forMs + size.forMs,
      run: async (stage) => {
        const figures = await measureBulk(stage, size);
        stage.rates.bulk = figures.rate;
        return figures;
      },
    },
  ],
};

/** The rate and the costs of bulk calls; with `dueAt`, of delayed tasks. */
export async function measureBulk(
  stage: Stage,
  size: Sizes["bulk"] & { readonly dueAt?: number },
): Promise<Figures & { readonly rate: number }> {
  await stage.warmUp(BYTES);
  const producer = await stage.producer();
  const queue = await stage.queue("bulk");
  let rate = 0;
  const costs = await stage.measure([producer], async () => {
    const load = { queue, bytes: BYTES, ...size };
    const { count, ms } = await producer.ask("bulk", load, size.forMs + SLACK_MS);
    rate = (count * 1_000) / ms;
    return count;
  });
  return { ...costs, rate };
}
