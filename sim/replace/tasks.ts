/** The tasks of the worlds in this folder. All of them have a hook. */
import type { TaskContext } from "../../src/task/define/context.ts";
import { again } from "../../src/task/define/outcome.ts";
import { defineSignal, type Signal } from "../../src/task/define/signal.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import { FinalError } from "../../src/task/failure.ts";
import type { SimLife } from "../world/actor.ts";
import { aroundFor } from "../world/handlers.ts";
import type { Ledger } from "../world/ledger.ts";
import type { WorkCheck } from "./work-check.ts";

/** The signal of `signalOrStart`. */
export const NOTE: Signal<string> = defineSignal<string>("note");

/** What a handler without steps does. One that `renews` replaces the holder of its own key. */
export const WORKS = ["ignores a cancel", "obeys", "obeys", "fails", "renews"] as const;

/** What a workflow does, in any order. A send is a child with `atMostOnce`. */
export const STAGES = [
  "reserves",
  "reserves",
  "reserves for good",
  "sleeps",
  "listens",
  "sends",
  "sends",
  "sends with an undo",
  "survives a child",
  "has a failing child",
  "nests",
] as const;

/** Where a workflow does work that ignores its signal for longer than a cancel's grace. */
export const UPLOADS = ["in a step", "in a child", "in a grandchild", "with a timeout"] as const;

type Stage = (typeof STAGES)[number] | (typeof UPLOADS)[number];

/** The input of every task. */
export interface Post {
  /** 0: the oracle's ledger has no order for it. */
  readonly n: 0;
  readonly ms: number;
  readonly work?: (typeof WORKS)[number];
  /** A task with stages is a workflow. */
  readonly stages?: readonly Stage[];
  /** How often the workflow returns `again`. */
  readonly laps?: number;
  /** The `unique` key of its call. */
  readonly key?: string;
  /** The task whose handler has enqueued it. */
  readonly by?: string;
}

/** The tasks of one life of a process: `post`, which users enqueue, and its children. */
export function postTasks(life: SimLife, ledger: Ledger, works: WorkCheck): BaseTask[] {
  const { clock, random, process } = life;
  const around = aroundFor(process.name, clock, ledger);
  const pause = (ms: number) => new Promise<void>((resolve) => clock.after(ms, resolve));
  const onFailed = (_failed: unknown, ctx: TaskContext) =>
    around({ n: 0, moves: [] }, ctx, async () => {
      await pause(random.pick([0, 50, 1_200]));
      if (random.happens(0.1)) throw new FinalError("The hook fails.");
    });

  const work = async ({ work, ms, key }: Post, ctx: TaskContext) => {
    if (work === "renews" && key !== undefined) {
      const next: Post = { n: 0, ms, work: "obeys", by: ctx.id };
      await post.delay(next, { unique: { key, replace: "always" } }).catch(() => {});
    }
    await works.during(ctx, pause(ms));
    if (work === "obeys") ctx.signal.throwIfAborted();
    if (work === "fails") throw new FinalError("It fails.");
  };

  const stage = (what: Stage, as: string, ms: number, ctx: TaskContext) => {
    const undo = async () => {
      await pause(ms);
      if (what === "reserves for good") throw new FinalError("The slot is gone.");
    };
    const deaf: Post = { n: 0, ms, work: "ignores a cancel" };
    const failing: Post = { n: 0, ms, work: "fails" };
    const steps: Record<typeof what, () => Promise<unknown>> = {
      reserves: () => ctx.step(as, () => 1, { undo }),
      "reserves for good": () => ctx.step(as, () => 1, { undo }),
      sleeps: () => ctx.sleep(as, ms),
      listens: () => ctx.waitFor(NOTE, { as, timeout: ms }),
      sends: () => ctx.run(send, deaf, { as }),
      "sends with an undo": () => ctx.run(send, deaf, { as, undo }),
      "survives a child": () => ctx.run(child, failing, { as }).catch(() => {}),
      "has a failing child": () => ctx.run(child, failing, { as }),
      nests: () => ctx.run(child, { n: 0, ms, stages: ["survives a child", "sends"] }, { as }),
      "in a step": () => ctx.step(as, () => work(deaf, ctx)),
      "in a child": () => ctx.run(child, deaf, { as }),
      "in a grandchild": () => ctx.run(child, { n: 0, ms, stages: ["in a child"] }, { as }),
      "with a timeout": () => ctx.run(child, deaf, { as, timeout: { soft: 200, hard: 400 } }),
    };
    return steps[what]();
  };

  const run = (input: Post, ctx: TaskContext): Promise<unknown> =>
    around({ ...input, moves: [] }, ctx, async () => {
      const { stages, ms, laps = 0 } = input;
      if (!stages) return work(input, ctx);
      for (const [index, what] of stages.entries()) await stage(what, `s${index}`, ms, ctx);
      return laps > 0 ? again({ ...input, laps: laps - 1 }) : undefined;
    });

  const post = defineTask<Post, unknown>({ name: "post", run, onFailed });
  const child = defineTask<Post, unknown>({ name: "child", run, onFailed });
  const send = defineTask<Post, unknown>({ name: "send", atMostOnce: true, run, onFailed });
  return [post, child, send] as BaseTask[];
}
