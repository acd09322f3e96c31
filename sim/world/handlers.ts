import type { Clock } from "../../src/base/time/clock.ts";
import { batched } from "../../src/task/define/batch.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { retryAt, snooze } from "../../src/task/define/outcome.ts";
import { defineTask, type RegisteredTask } from "../../src/task/define/task.ts";
import { FinalError } from "../../src/task/failure.ts";
import type { Ledger } from "./ledger.ts";

/** What a handler does in one call. */
export type Move =
  | "succeed"
  | "work"
  | "dawdle"
  | "ignore the signal"
  | "report"
  | "fail"
  | "fail late"
  | "fail for good"
  | "snooze"
  | "retry later"
  | "hang";

/** Every {@link Move}; more likely ones appear more than once. */
export const MOVES: readonly Move[] = [
  "succeed",
  "succeed",
  "succeed",
  "work",
  "work",
  "dawdle",
  "ignore the signal",
  "report",
  "report",
  "fail",
  "fail late",
  "fail late",
  "fail for good",
  "snooze",
  "retry later",
  "hang",
];

/** The input of all tasks in a world. */
export interface Input {
  /** The number of the order, see `Ledger`. */
  readonly n: number;
  /** What successive calls do; later ones succeed. */
  readonly moves: readonly Move[];
  /** The handler reports and logs before and after its move, even if it was told to stop. */
  readonly reports?: true;
  /** Replaces the estimate of the task's budget. */
  readonly realCost?: number;
  /** Makes the input large. */
  readonly padding?: string;
  /** Written by the handler into its own copy of the input; nobody else may ever see it. */
  spoilt?: boolean;
}

/** The part of a result or error message that identifies its attempt. */
export interface Origin {
  readonly fence: number;
  readonly attempt: number;
}

/** Durations of a handler's moves in milliseconds. */
export interface Pace {
  readonly work: number;
  readonly dawdle: number;
  /** Of a handler that ignores its signal. */
  readonly deaf: number;
  /** Time until a late failure. */
  readonly late: number;
  readonly hang: number;
}

/** The durations in a simulated world. */
export const PACE: Pace = { work: 300, dawdle: 3_000, deaf: 5_000, late: 1_500, hang: 16_000 };

/** The kinds of tasks. */
export const KINDS: readonly string[] = ["plain", "patient", "bounded", "batched"];

/** The kind of task whose definition has limits, and which is enqueued without that definition. */
export const DECLARED = "declared";

/** Records the start of a handler with its input, runs its work, and records the result. */
export type Around = (
  input: Input,
  ctx: TaskContext,
  /** `undefined`: the attempt succeeds with its {@link Origin}. */
  work: () => Promise<unknown>,
) => Promise<unknown>;

/** Records handlers in the ledger of a world. */
export function aroundFor(process: string, clock: Clock, ledger: Ledger): Around {
  return async (input, ctx, work) => {
    const { id, attempt, fence } = ctx;
    using _handler = "stages" in input ? undefined : ledger.linkOf(process)?.handles(ctx);
    const startedAt = clock.monotonic();
    const begun = ledger.begin({ id, attempt, fence, process, startedAt, given: { ...input } });
    input.spoilt = true;
    try {
      const result = (await work()) ?? ({ fence, attempt } satisfies Origin);
      begun.result = JSON.stringify(result);
      return result;
    } finally {
      begun.over = true;
    }
  };
}

/** The tasks that a process knows; each process has its own ones, bound to its app. */
export function defineTasks(clock: Clock, ledger: Ledger, around: Around): RegisteredTask[] {
  return kindsOf((input, ctx) => {
    const calls = ledger.runsOf.get(ctx.id)?.length ?? 0;
    return around(input, ctx, async () => {
      if (input.realCost !== undefined) ctx.setCost(input.realCost);
      if (input.reports) report(ctx, 1);
      try {
        return await make(input.moves[calls] ?? "succeed", ctx, clock, PACE);
      } finally {
        if (input.reports) report(ctx, 5);
      }
    });
  });
}

function report(ctx: TaskContext, step: number): void {
  const { fence, attempt } = ctx;
  ctx.progress(step * 20, { fence });
  ctx.log(`step ${step} fence=${fence} attempt=${attempt}`);
}

/** The tasks of all {@link KINDS}, with a common handler. */
export function kindsOf(
  run: (input: Input, ctx: TaskContext) => Promise<unknown>,
): RegisteredTask[] {
  return [
    defineTask<Input, unknown>({ name: "plain", run }),
    defineTask<Input, unknown>({
      name: "patient",
      retry: { attempts: 3, delay: "500ms", max: "2s" },
      run,
    }),
    defineTask<Input, unknown>({
      name: "bounded",
      retry: { attempts: 2, delay: "200ms" },
      timeout: { soft: "2s", hard: "4s" },
      run,
    }),
    batched<Input, Promise<unknown>[]>(
      { name: "batched", retry: { attempts: 3, delay: "500ms" }, timeout: "6s" },
      { size: 4, wait: "300ms" },
      (inputs, { tasks }) => inputs.map((input, n) => run(input, tasks[n] as TaskContext)),
    ),
  ];
}

/** Executes a move. `undefined`: the attempt succeeds with its {@link Origin}. */
export async function make(
  move: Move,
  ctx: TaskContext,
  clock: Clock,
  pace: Pace,
): Promise<unknown> {
  const { fence, attempt, signal } = ctx;
  const says = `fence=${fence} attempt=${attempt}`;
  switch (move) {
    case "succeed":
      return undefined;
    case "work":
      return void (await clock.sleep(pace.work, signal));
    case "dawdle":
      return void (await clock.sleep(pace.dawdle, signal));
    case "ignore the signal":
      return void (await clock.sleep(pace.deaf));
    case "report":
      for (let step = 1; step <= 4; step += 1) {
        report(ctx, step);
        await clock.sleep(200, signal);
      }
      return undefined;
    case "fail":
      throw new Error(says);
    case "fail late":
      await clock.sleep(pace.late);
      throw new Error(says);
    case "fail for good":
      throw new FinalError(says);
    case "snooze":
      return snooze(400, says);
    case "retry later":
      return retryAt("700ms", says);
    case "hang":
      return void (await clock.sleep(pace.hang));
  }
}
