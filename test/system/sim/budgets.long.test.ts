/** Budgets on the simulated network, judged only by what the handlers saw. */
import { expect, test } from "vitest";
import { chanceFor } from "../../../sim/engine/chance.ts";
import { Scheduler } from "../../../sim/engine/scheduler.ts";
import { Trace } from "../../../sim/engine/trace.ts";
import { NO_FAULTS } from "../../../sim/network/faults.ts";
import { Network } from "../../../sim/network/network.ts";
import { Actor, type SimLife } from "../../../sim/world/actor.ts";
import { Ledger } from "../../../sim/world/ledger.ts";
import type { StepContext } from "../../../src/task/define/steps.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";

const BUDGET = 90_000;
const PERIOD_MS = 5_000;
const FAULTS = { slow: 0.02, refuse: 0.02, dropRequest: 0.01, dropReply: 0.04, late: 0.02 };

interface Call {
  readonly tokens: number;
  readonly real?: number;
  /** It is a workflow, which sets its real cost after a sleep. */
  readonly sleeps?: boolean;
  /** It is a workflow with these steps. Those of one list run in parallel. */
  readonly stages?: readonly (readonly Call[])[];
}

interface Start extends Call {
  readonly id: string;
  readonly at: number;
  /** When it first set its real cost. */
  setAt?: number;
}

/** One worker for each entry of `queues`. */
async function simulate(seed: number, queues: readonly string[], concurrency = 8) {
  const scheduler = new Scheduler(chanceFor(seed, "order"), new Trace());
  const network = new Network(scheduler, seed);
  const starts: Start[] = [];
  const ended = new Set<string>();
  const program = ({ clock }: SimLife) => {
    const callModel = async (input: Call, { id, setCost }: StepContext) => {
      const start: Start = { ...input, id, at: scheduler.now };
      starts.push(start);
      await clock.sleep(50);
      start.setAt = scheduler.now;
      setCost(input.real ?? input.tokens);
    };
    const call = defineTask<Call>({
      name: "call",
      limit: { starts: `${BUDGET}/${PERIOD_MS}ms`, cost: ({ tokens }) => tokens },
      async run(input, ctx) {
        const { id, setCost } = ctx;
        if (input.stages) {
          for (const [stage, calls] of input.stages.entries()) {
            const step = (each: Call, at: number) =>
              ctx.step(`${stage}-${at}`, (own) => callModel(each, own), { cost: each.tokens });
            await ctx.all(calls.map(step));
          }
          return void ended.add(id);
        }
        const resumed = input.sleeps && starts.find((each) => each.id === id);
        const start: Start = resumed || { ...input, id, at: scheduler.now };
        if (!resumed) starts.push(start);
        await (input.sleeps ? ctx.sleep("think", 1_500) : clock.sleep(50));
        start.setAt ??= scheduler.now;
        setCost(input.real ?? input.tokens);
        await clock.sleep(20);
        ended.add(id);
      },
    });
    return { tasks: [call as BaseTask], opened: () => {} };
  };
  const world = { seed, network, ledger: new Ledger(), program };
  const producer = new Actor(world, "producer", { kind: "beat" });
  const workers = queues.map((queue, at) => {
    const options = { queues: [queue], concurrency, leaseTtl: "6s", statistics: false } as const;
    return new Actor(world, `worker${at}`, { kind: "worker", options, beat: false });
  });
  producer.start();
  await scheduler.run(100);
  for (const worker of workers) worker.start();
  await scheduler.run(1_000);
  const enqueue = (queue: string, count: number, input: () => Call) => {
    for (let n = 0; n < count; n += 1) void producer.app?.tasks.enqueue("call", input(), { queue });
  };
  return { scheduler, network, workers, starts, ended, enqueue };
}

/** The highest sum in a period that ends with a start, with the costs as they were known then. */
function mostInPeriod(starts: readonly Start[]): number {
  const sumAt = (now: number) =>
    starts
      // The clocks of processes count whole milliseconds.
      .filter(({ at }) => at <= now && at > now - PERIOD_MS + 1)
      .map(({ tokens, real = tokens, setAt = now + 1 }) => (setAt <= now ? real : tokens))
      .reduce((sum, cost) => sum + cost, 0);
  return Math.max(...starts.map(({ at }) => sumAt(at)));
}

test.each(Array.from({ length: 12 }, (_, at) => at + 1))(
  "budgets: no period is overdrawn with lost answers and crashes, seed %i",
  async (seed) => {
    const { scheduler, network, workers, starts, ended, enqueue } = await simulate(seed, [
      "a",
      "a",
      "b",
    ]);
    const chance = chanceFor(seed, "calls");
    const input = (): Call => {
      const tokens = chance.below(chance.pick([1, 5_000, 9_000, 20_000, 60_000]));
      return { tokens, real: chance.pick([tokens, tokens >> 1]), sleeps: chance.happens(0.2) };
    };
    for (const queue of ["a", "b"]) enqueue(queue, 50, input);
    await scheduler.run(1_100);
    network.rates = { ...NO_FAULTS, ...FAULTS, stale: 0.02, watchLag: 0.1 };
    for (const worker of workers) {
      const count = starts.length + 1 + chance.below(25);
      await scheduler.run(scheduler.now + 20_000, () => starts.length >= count);
      await scheduler.run(scheduler.now + chance.below(80));
      worker.kill();
      scheduler.after(500, () => worker.start());
    }
    await scheduler.run(scheduler.now + 20_000);
    network.rates = NO_FAULTS;
    await scheduler.run(scheduler.now + 100_000, () => ended.size === 100);
    expect(network.faults.get("dropReply")).toBeGreaterThan(0);
    expect(mostInPeriod(starts)).toBeLessThanOrEqual(BUDGET);
    expect(ended.size).toBe(100);
  },
);

test.each(Array.from({ length: 8 }, (_, at) => at + 1))(
  "budgets: steps overdraw no period by more than one try, with faults, seed %i",
  async (seed) => {
    const world = await simulate(seed, ["a", "a", "b"]);
    const { scheduler, network, workers, starts, ended, enqueue } = world;
    const chance = chanceFor(seed, "calls");
    const tokensMax = 12_000;
    const call = (): Call => {
      const tokens = tokensMax - chance.below(4_000);
      return { tokens, real: chance.pick([tokens, tokens >> 1, 0]) };
    };
    const stage = () => Array.from({ length: 1 + chance.below(3) }, call);
    const input = () => ({ tokens: chance.pick([0, 9_000]), stages: [stage(), stage(), stage()] });
    for (const queue of ["a", "b"]) enqueue(queue, 6, input);
    await scheduler.run(1_100);
    network.rates = { ...NO_FAULTS, ...FAULTS, stale: 0.02, watchLag: 0.1 };
    for (const worker of workers) {
      const count = starts.length + 1 + chance.below(15);
      await scheduler.run(scheduler.now + 20_000, () => starts.length >= count);
      await scheduler.run(scheduler.now + chance.below(80));
      worker.kill();
      scheduler.after(500, () => worker.start());
    }
    await scheduler.run(scheduler.now + 10_000);
    network.rates = NO_FAULTS;
    await scheduler.run(scheduler.now + 100_000, () => ended.size === 12);
    expect(mostInPeriod(starts)).toBeLessThanOrEqual(BUDGET + tokensMax);
    expect(ended.size).toBe(12);
  },
);

test.each([
  [2_000, ["a", "a", "a"]],
  [2_000, ["a", "b", "c"]],
  [300, ["a", "a", "b"]],
])(
  "budgets: full demand uses 95%%, with costs around %i and workers of %j",
  async (mean, queues) => {
    const { scheduler, starts, enqueue } = await simulate(1, queues, 32);
    const chance = chanceFor(1, "calls");
    const input = () => ({ tokens: 1 + chance.below(2 * mean) });
    for (const queue of queues) enqueue(queue, (2.2 * BUDGET) / mean, input);
    await scheduler.run(1_000 + 5.9 * PERIOD_MS);
    // From the beginning of the first period to that of the sixth, so that each delay counts.
    const before = starts.filter(({ at }) => at < 1_000 + 5 * PERIOD_MS);
    const periods = (Number(starts[before.length]?.at) - Number(starts[0]?.at)) / PERIOD_MS;
    const used = before.reduce((sum, { tokens }) => sum + tokens, 0);
    expect(used / (periods * BUDGET)).toBeGreaterThan(0.95);
    expect(mostInPeriod(starts)).toBeLessThanOrEqual(BUDGET);
  },
);

test("budgets: light tasks of another queue and worker do not starve a heavy one", async () => {
  const { scheduler, starts, enqueue } = await simulate(1, ["light", "heavy"]);
  for (let ms = 0; ms < 30_000; ms += 200) {
    scheduler.after(ms, () => enqueue("light", 1, () => ({ tokens: 5_000 })));
  }
  await scheduler.run(8_000);
  enqueue("heavy", 2, () => ({ tokens: BUDGET }));
  await scheduler.run(8_000 + 4 * PERIOD_MS);
  const heavy = starts.filter(({ tokens }) => tokens === BUDGET);
  expect(heavy).toHaveLength(2);
  expect(heavy[0]?.at).toBeLessThan(8_000 + 2 * PERIOD_MS);
  // Nor do heavy tasks starve light ones.
  expect(starts[starts.indexOf(heavy[0] as Start) + 1]?.tokens).toBe(5_000);
});
