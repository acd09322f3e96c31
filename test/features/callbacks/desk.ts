/** A world with one workflow, whose tokens the test collects. */
import { z } from "zod";
import {
  type AppOptions,
  type Callback,
  defineTask,
  type TaskContext,
} from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";

export const schema = z.object({ n: z.number() });

/** Opens a callback, and passes its token on in a step. */
type Ask = (name?: string) => Promise<Callback<{ n: number }>>;

/** The short form of what a call of `complete` has resulted in. */
export function outcomeOf(call: Promise<void>): Promise<string> {
  return call.then(
    () => "accepted",
    (error) => error.reason ?? error.code,
  );
}

/** Starts the workflow, and returns once it has sent its first token. */
export async function openDesk(
  run: (ask: Ask, ctx: TaskContext, input: number) => Promise<unknown>,
  { awake = 0, seed = 1, app: options = {} as Partial<AppOptions> } = {},
) {
  const world = createWorld(seed);
  const tokens: string[] = [];
  const flow = defineTask({
    name: "flow",
    run(input: number, ctx) {
      const ask: Ask = async (name = "approve") => {
        const callback = await ctx.callback(name, { timeout: "10m", schema });
        await ctx.step(`send ${name}`, () => tokens.push(callback.token));
        return callback;
      };
      return run(ask, ctx, input);
    },
  });
  const app = await world.app([flow], options);
  const sender = await world.app([], options);
  const worker = app.createWorker({ awake });
  await worker.start();
  const task = await flow.delay(0, { id: "one" });
  const sent = (count: number) => world.until(() => tokens.length >= count);
  await sent(1);
  const complete = (index: number, n: unknown = 1) =>
    world.drive(outcomeOf(sender.callbacks.complete(tokens[index] as string, { n })));
  const result = () => world.drive(task.result());
  return { ...world, world, app, sender, worker, flow, task, tokens, sent, complete, result };
}
