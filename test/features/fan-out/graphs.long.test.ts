import { expect, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createSeededRandom } from "../../../src/testing/seeded-random.ts";
import { createWorld } from "../../support/world.ts";

const PAUSES = [0, 0, 7, 1_000, 50_000];

/** A step that gets the results of earlier ones: the only one, or a list of them. */
interface Node {
  readonly from: readonly number[];
  readonly isChecked: boolean;
  readonly ms: number;
  /** How long the handler waits before it asks for the next one. */
  readonly pauseMs: number | undefined;
}

function graphOf(seed: number): Node[] {
  const random = createSeededRandom(seed);
  const below = (count: number) => Math.floor(random.next() * count);
  return Array.from({ length: 2 + below(40) }, (_, index) => ({
    from: Array.from({ length: index === 0 ? 0 : below(7) }, () => below(index)),
    isChecked: below(5) === 0,
    ms: PAUSES[below(PAUSES.length)] ?? 0,
    pauseMs: below(6) === 0 ? 10_000 : undefined,
  }));
}

/** One more than the longest way to a step: whoever gets wrong results gets another number. */
const depthOf = (given: unknown) => 1 + Math.max(0, ...[given].flat().map(Number));

test.each(Array.from({ length: 30 }, (_, index) => index + 1))(
  "graphs: every step of any graph runs once, with the results before it (seed %i)",
  async (seed) => {
    await using world = createWorld(seed);
    const nodes = graphOf(seed);
    const ran: string[] = [];
    const run = async (given: unknown, ctx: TaskContext) => {
      ran.push(ctx.id);
      await world.clock.sleep(nodes[Number(ctx.id.slice(2))]?.ms ?? 0, ctx.signal);
      return depthOf(given);
    };
    const validate = (value: unknown) => ({ value });
    const input = { "~standard": { version: 1, vendor: "test", validate } } as const;
    const plain = defineTask({ name: "plain", run });
    const checked = defineTask({ name: "checked", input, run });
    const graph = defineTask({
      name: "graph",
      run: async (_: unknown, ctx) => {
        const made: Promise<number>[] = [];
        for (const [index, { from, isChecked, pauseMs }] of nodes.entries()) {
          const before = from.map((one) => made[one] as Promise<number>);
          const given = before.length === 1 ? before[0] : ctx.all(before);
          made.push(ctx.run(isChecked ? checked : plain, given, { as: `${index}` }));
          if (pauseMs !== undefined) await ctx.sleep(`after ${index}`, pauseMs);
        }
        return ctx.all(made);
      },
    });
    const app = await world.app([graph, plain, checked]);
    await app.createWorker({ concurrency: 50 }).start();
    const expected: number[] = [];
    for (const { from } of nodes) expected.push(depthOf(from.map((one) => expected[one])));
    const handle = await graph.delay(undefined, { id: "g" });
    expect(await world.drive(handle.result())).toEqual(expected);
    expect(ran.toSorted()).toEqual(nodes.map((_, index) => `g/${index}`).toSorted());
  },
);
