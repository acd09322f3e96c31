/** The task types of a cluster. Their handlers report when they use a slot. */
import type { Clock } from "../../src/base/time/clock.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";

/** The input of every task. */
export interface Work {
  /** How long its handler runs. */
  readonly ms: number;
  /** Its key, if its limit has keys. */
  readonly key?: string;
  /** The number of attempts that fail. */
  readonly failures?: number;
  /** The number of child tasks of a `parent`. */
  readonly children?: number;
}

const key = (work: Work) => work.key ?? "a";
const RETRY = { attempts: 4, delay: "200ms" } as const;
const PARENT_MS = 2;

const CUSTOMER = { across: "customer", key, running: 10 } as const;
const PROVIDER = { across: "provider", running: 12 } as const;

const LIMITS = {
  runningOne: { key, running: 1 },
  unfinishedOne: { key, unfinished: 1 },
  keyedWide: { key, running: 50 },
  keyedFirst: [CUSTOMER, PROVIDER],
  sharedFirst: [PROVIDER, CUSTOMER],
  sharedOne: { running: 1 },
  sharedWide: { running: 500 },
  apiRead: { across: "api", running: 3 },
  apiWrite: { across: "api", running: 3 },
} as const;

/** The name of a task type. */
export type TaskType = "plain" | "other" | "parent" | keyof typeof LIMITS;

/** The types that have a limit. */
export const LIMITED_TYPES: readonly TaskType[] = Object.keys(LIMITS) as TaskType[];

/** Defines all types. Each handler calls `begin`, and disposes of the result to free its slot. */
export function defineTypes(clock: Clock, begin: (ctx: TaskContext) => Disposable): BaseTask[] {
  const run = async ({ ms, failures = 0 }: Work, ctx: TaskContext) => {
    using _slot = begin(ctx);
    await clock.sleep(ms, ctx.signal);
    if (ctx.attempt <= failures) throw new Error("A planned failure.");
  };
  const plain = defineTask({ name: "plain", run, retry: RETRY });
  const other = defineTask({ name: "other", run, retry: RETRY });
  const parent = defineTask<Work>({
    name: "parent",
    run: async ({ ms, children = 1 }, ctx) => {
      await run({ ms: PARENT_MS }, ctx);
      const names = Array.from({ length: children }, (_, index) => `child${index}`);
      await ctx.all(names.map((as) => ctx.run(plain, { ms }, { as, queue: ctx.queue })));
    },
  });
  const limited = Object.entries(LIMITS).map(([name, limit]) =>
    defineTask({ name, run, retry: RETRY, limit }),
  );
  return [plain, other, parent, ...limited] as BaseTask[];
}
