/** The tasks of a world with hooks. Each has a hook, and hooks ignore their signal. */
import type { App } from "../../src/app/app.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import type { FailedTask } from "../../src/task/define/failed-task.ts";
import { again } from "../../src/task/define/outcome.ts";
import { defineSignal, type Signal } from "../../src/task/define/signal.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import { FinalError } from "../../src/task/failure.ts";
import type { SimLife } from "../world/actor.ts";
import type { HookCheck } from "./hook-check.ts";

/** Takes some time, and fails with this probability. */
type Work = (failures: number) => Promise<void>;

const ROUNDS = 4;

/** Starts the workflow `customer` again. */
export const ORDERED: Signal<null> = defineSignal<null>("ordered");

/** The definitions for one life of a process. */
export function tasksOf({ clock, random, process }: SimLife, check: HookCheck): BaseTask[] {
  const work: Work = async (failures) => {
    await clock.sleep(random.pick([0, 50, 1_200]));
    if (random.happens(failures)) throw random.pick([new Error("No."), new FinalError("Never.")]);
  };
  // The input of these three is their id.
  const onFailed = ({ id, input }: FailedTask<string>) => {
    if (input !== id) check.fail("H1", id, `its hook has got the input ${input}`);
    return work(0.2);
  };
  const run = (_id: string, ctx: TaskContext) => {
    const handler = process.link?.handles(ctx);
    return handler ? work(0.8).finally(handler[Symbol.dispose]) : work(0.8);
  };
  const job = defineTask({ name: "job", run, onFailed });
  const flow = defineTask<string>({
    name: "flow",
    run: async (id, ctx) => {
      await ctx.step("first", () => work(0), { undo: () => work(0.1) });
      await ctx.run(job, `${id}/job`);
    },
    onFailed,
  });
  const healer = defineTask({
    name: "healer",
    run,
    onFailed: async ({ id }, ctx) => {
      const { tasks } = ctx.app as App;
      const call = random.pick([
        () => tasks.retry(id, { force: true }),
        () => tasks.resolve(id, { result: null, force: true }),
      ]);
      await check.ownCall(ctx.id, call).catch(() => {});
      await work(0);
    },
  });
  return [job, flow, healer, ...startingOver(work)] as BaseTask[];
}

/** Workflows that go on after the failure of a child or a grandchild, or that are replaced. */
function startingOver(work: Work) {
  const onFailed = () => work(0.2);
  const ship = defineTask({ name: "ship", run: () => work(0.6), onFailed });
  const order = defineTask({
    name: "order",
    run: async (_: null, ctx) => {
      await ctx.run(ship, undefined).catch(() => {});
      await ctx.step("bill", () => work(0.3));
    },
    onFailed,
  });
  const loop = defineTask<number>({
    name: "loop",
    run: async (round, ctx) => {
      await ctx.run(order, null).catch(() => {});
      return round < ROUNDS ? again(round + 1) : undefined;
    },
    onFailed,
  });
  const customer = defineTask({
    name: "customer",
    run: async (_: unknown, ctx) => {
      await ctx.waitFor(ORDERED, { timeout: "1s" }).catch(() => {});
      await ctx.run(order, null).catch(() => {});
    },
    onFailed,
  });
  const sync = defineTask({
    name: "sync",
    run: (_: null, ctx) => ctx.run(order, null),
    onFailed,
  });
  return [ship, order, loop, customer, sync];
}
