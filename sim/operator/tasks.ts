/** Orders with nested undos, a map, a race, hooks and limits. Some code ignores its signal. */
import type { TaskContext } from "../../src/task/define/context.ts";
import { again } from "../../src/task/define/outcome.ts";
import type { UndoContext } from "../../src/task/define/steps.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import { FinalError } from "../../src/task/failure.ts";
import type { Process } from "../network/network.ts";
import type { SimLife } from "../world/actor.ts";

/** The queue that is paused while the operator works. */
export const REVIEW = "review";

/** What an order does beside its shipment. */
export const EXTRAS = ["map", "race", "review", "sleep", "again", "nothing"] as const;

type Extra = (typeof EXTRAS)[number];

/** The names of the steps that have an undo. */
export const UNDONE_STEPS = ["charge", "ship", "review", "mail", "label", "pack", "job"] as const;

/** One call of the user's code. */
export interface Work {
  readonly is: "job" | "step" | "undo" | "hook";
  /** The name of the step that it runs or undoes. */
  readonly step?: string;
  readonly ctx: TaskContext;
  readonly signal: AbortSignal;
  readonly process: Process;
}

/** What the handlers report to, and what they ask. */
export interface Observer {
  /** The result is disposed of when the work ends. */
  begins(work: Work): Disposable;
  /** A workflow has received the result of a child, or this error. */
  receives(ctx: TaskContext, step: string, error?: unknown): void;
  /** The workflows whose handlers throw at once, as after a bad deploy. */
  readonly broken: Set<string>;
}

const retry = { attempts: 2, delay: "900ms" } as const;

function codeOf({ clock, random, process }: SimLife, observer: Observer) {
  const perform = async (work: Omit<Work, "process">, failures: number) => {
    using _running = observer.begins({ ...work, process });
    await clock.sleep(random.pick([0, 10, 60, 300]), random.happens(0.5) ? work.signal : undefined);
    if (random.happens(failures)) throw random.pick([new Error("No."), new FinalError("Never.")]);
  };
  const undoOf = (ctx: TaskContext, step: string) => ({
    undo: (_: unknown, { signal }: UndoContext) => perform({ is: "undo", step, ctx, signal }, 0.15),
  });
  return {
    run: (_: null, ctx: TaskContext) => perform({ is: "job", ctx, signal: ctx.signal }, 0.45),
    onFailed: (_: unknown, ctx: TaskContext) => perform({ is: "hook", ctx, signal: ctx.signal }, 0),
    undoOf,
    step: (ctx: TaskContext, step: string, failures = 0) =>
      ctx.step(
        step,
        ({ signal }) => perform({ is: "step", step, ctx, signal }, failures),
        undoOf(ctx, step),
      ),
    requireSound: ({ id }: TaskContext) => {
      if (observer.broken.has(id)) throw new TypeError("A bad deploy.");
    },
  };
}

/** The definitions for one life of a process. */
export function tasksOf(life: SimLife, observer: Observer): BaseTask[] {
  const { run, onFailed, undoOf, step, requireSound } = codeOf(life, observer);
  const job = defineTask({ name: "job", retry, limit: { running: 2 }, run, onFailed });
  const review = defineTask({ name: "review", queue: REVIEW, retry, run });
  const ship = defineTask({
    name: "ship",
    retry,
    limit: { unfinished: 2 },
    run: async (_: null, ctx) => {
      requireSound(ctx);
      await step(ctx, "label");
      await step(ctx, "pack", 0.2);
      await ctx.run(job, null, undoOf(ctx, "job"));
    },
    onFailed,
  });
  const shipFor = async (ctx: TaskContext, mayFail: boolean) => {
    try {
      await ctx.run(ship, null, undoOf(ctx, "ship"));
      observer.receives(ctx, "ship");
    } catch (error) {
      observer.receives(ctx, "ship", error);
      if (!mayFail) throw error;
    }
  };
  const order = defineTask<Extra>({
    name: "order",
    retry,
    run: async (extra, ctx) => {
      requireSound(ctx);
      await step(ctx, "charge", 0.1);
      if (extra === "race") {
        await ctx.race({ ship: () => shipFor(ctx, false), late: () => ctx.sleep("late", 300) });
      } else {
        await Promise.all([
          shipFor(ctx, extra === "again"),
          extra === "map" && ctx.map(job, [null, null, null], { as: "parts" }),
          extra === "review" && ctx.run(review, null, undoOf(ctx, "review")),
          extra === "sleep" && ctx.sleep("night", "1s"),
        ]);
      }
      if (extra === "again") return again("nothing" as const);
      return step(ctx, "mail", 0.5);
    },
    onFailed,
  });
  return [job, review, ship, order] as BaseTask[];
}
