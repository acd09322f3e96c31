/** An order whose code a test replaces while it sleeps. */
import {
  type BaseTask,
  defineSignal,
  defineTask,
  type StepOptions,
  type TaskContext,
  type UndoContext,
} from "../../../src/index.ts";
import { readRaces } from "../../../src/task/steps/step-record.ts";
import { dropSessions } from "../../support/sessions.ts";
import { createWorld } from "../../support/world.ts";

export const packed = defineSignal("packed");

export interface Kit {
  readonly ctx: TaskContext;
  /** A function step that notes its name. */
  step(name: string): Promise<unknown>;
  /** The same with an undo. */
  undoable(name: string): Promise<unknown>;
  child(name: string): Promise<unknown>;
  undoableChild(name: string): Promise<unknown>;
  map(name: string, inputs?: AsyncIterable<string>): Promise<unknown>;
  /** I/O outside of steps. */
  io(ms: number): Promise<unknown>;
  wait(): Promise<unknown>;
  /** The task of `child`, and one that takes ten minutes. */
  readonly work: BaseTask<string, number>;
  readonly slow: BaseTask<undefined, string>;
  /** The same kit, whose steps get these options. */
  with(options: Pick<StepOptions, "formerly">): Kit;
}

export type Code = (kit: Kit) => Promise<unknown>;

/** Runs an order with the `first` code until it sleeps. */
export async function deployed(first: Code) {
  const world = createWorld();
  const done: string[] = [];
  const work = defineTask({ name: "work", run: (name: string) => done.push(name) });
  const slow = defineTask({
    name: "slow",
    run: (_: undefined, ctx) => ctx.sleep("long", "10m").then(() => "slow"),
  });
  const undone: { result: unknown; stepId: string }[] = [];
  const undoOf =
    (name: string) =>
    (result: unknown, { stepId }: UndoContext) => {
      done.push(`undo ${name}`);
      undone.push({ result, stepId });
    };
  const kitOf = (ctx: TaskContext, own: Pick<StepOptions, "formerly"> = {}): Kit => ({
    ctx,
    work,
    slow,
    with: (given) => kitOf(ctx, given),
    step: (name) => ctx.step(name, () => done.push(name), own),
    undoable: (name) => ctx.step(name, () => done.push(name), { ...own, undo: undoOf(name) }),
    child: (name) => ctx.run(work, name, { ...own, as: name }),
    undoableChild: (name) => ctx.run(work, name, { ...own, as: name, undo: undoOf(name) }),
    map: (name, inputs) => ctx.map(work, inputs ?? [name], { ...own, as: name }),
    io: (ms) => world.clock.sleep(ms),
    wait: () => ctx.waitFor(packed),
  });
  let code = first;
  const order = defineTask({ name: "order", run: (_: undefined, ctx) => code(kitOf(ctx)) });
  const app = await world.app([order, work, slow]);
  const worker = app.createWorker({ awake: "1s", drain: 0 });
  await world.drive(worker.start());
  const handle = await world.drive(order.delay(undefined));
  await world.clock.advance("10s");
  return {
    ...{ world, app, worker, handle, done, undone },
    deploy(next: Code) {
      code = next;
    },
    async wake() {
      await world.drive(handle.signal(packed));
      await world.clock.advance("10s");
    },
    /** Accepts the code that has paused the order. */
    async accept() {
      await world.drive(handle.retry({ acceptCode: true }));
      await world.clock.advance("10s");
    },
    /** The worker loses its attempts, as in a crash, and then goes on. */
    crash: () => dropSessions(world, worker.id),
    why: async () => (await world.drive(app.tasks.why(handle.id))).reasons[0],
    races: async () => [...(await readRaces(world.store, handle.id)).steps.keys()],
    end: () => world.drive(handle.settle()),
    [Symbol.asyncDispose]: world[Symbol.asyncDispose],
  };
}

/** Code that does these things in a row. A name is a function step, and `"wait"` the signal. */
export function inOrder(...parts: (string | Code)[]): Code {
  return async (kit) => {
    for (const part of parts) {
      if (typeof part !== "string") await part(kit);
      else await (part === "wait" ? kit.wait() : kit.step(part));
    }
  };
}
