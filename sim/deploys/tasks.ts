/** Runs one version of the random workflows, and tells the check what their handlers do. */

import type { Clock } from "../../src/base/time/clock.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { defineSignal, type Signal } from "../../src/task/define/signal.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import { FinalError } from "../../src/task/failure.ts";
import type { Call } from "./call.ts";
import type { Version, Versioned } from "./changes.ts";
import type { DeployCheck } from "./deploy-check.ts";
import type { Block, Sleep, Statement, Work } from "./program.ts";

interface Running {
  readonly ctx: TaskContext;
  readonly call: Call;
  readonly check: DeployCheck;
  readonly clock: Clock;
  readonly job: BaseTask<Work, void>;
}

/** The signal of all waits. */
export const GO: Signal<number> = defineSignal<number>("go");

const retry = { attempts: 2, delay: "300ms" } as const;

/** The error of a `throw` statement. */
class Bug extends Error {}

/** The definitions for one life of a process. */
export function tasksOf(
  types: readonly Versioned[],
  versionNow: () => Version,
  clock: Clock,
  check: DeployCheck,
): BaseTask[] {
  const job = defineTask({
    name: "job",
    retry,
    run: (work: Work, ctx) => perform(work, ctx.attempt, clock),
  });
  const workflows = types.map((type) =>
    defineTask({
      name: type.name,
      retry,
      run: async (_: null, ctx) => {
        const version = versionNow();
        const call = check.called(ctx, type, version);
        try {
          await execute(runBlock(type.versions[version], { ctx, call, check, clock, job }));
          call.endBy("return");
        } catch (error) {
          if (!(error instanceof Bug)) throw error;
          call.endBy("throw");
          // Rule 13 also holds a throw before a sleep of the other version, until a fix.
          const isFixed = check.areThrowsFixed && call.unrequested().length === 0;
          throw isFixed ? new FinalError("Refused.") : error;
        }
      },
    }),
  );
  return [job, ...workflows] as BaseTask[];
}

async function perform({ ms, fails }: Work, attempt: number, clock: Clock): Promise<void> {
  if (ms > 0) await clock.sleep(ms);
  if (fails === "always") throw new FinalError("Never.");
  if (fails === "once" && attempt === 1) throw new Error("Not yet.");
}

/**
 * Yields what the handler awaits, and returns whether it returns early. Async functions would add
 * an `await` for each statement, and one before the first step counts as I/O.
 */
type Execution = Generator<Promise<unknown>, boolean>;

async function execute(execution: Execution, first = execution.next()): Promise<void> {
  let next = first;
  while (!next.done) {
    next = await next.value.then(
      () => execution.next(),
      (error) => execution.throw(error),
    );
  }
}

function* runBlock(block: Block, running: Running): Execution {
  for (const statement of block) if (yield* runStatement(statement, running)) return true;
  return false;
}

function* runStatement(statement: Statement, running: Running): Execution {
  const { ctx, call } = running;
  switch (statement.is) {
    case "return":
      return true;
    case "throw":
      throw new Bug("A bad deploy.");
    case "all": {
      const branches = statement.branches.map((each) => runBlock(each, running));
      const waiting = branches.flatMap((each) => {
        const first = each.next();
        return first.done ? [] : [execute(each, first)];
      });
      if (waiting.length > 0) yield Promise.all(waiting);
      return false;
    }
    case "try":
      try {
        return yield* runBlock(statement.body, running);
      } catch (error) {
        yield* runStatement(statement.refund, running);
        if (statement.rethrows) throw error;
        return false;
      }
    case "since":
      call.request(statement);
      return yield* runBlock(ctx.since(statement.name) ? statement.fresh : statement.old, running);
    default:
      call.request(statement);
      try {
        if (statement.is === "sleep") yield requestSleep(statement, ctx);
        else yield requestWork(statement, running);
        return false;
      } finally {
        call.receive(statement.name);
      }
  }
}

function requestSleep({ name, ms, takesSignal }: Sleep, ctx: TaskContext): Promise<unknown> {
  return takesSignal ? ctx.waitFor(GO, { as: name, timeout: ms }) : ctx.sleep(name, ms);
}

function requestWork(work: Work, { ctx, call, check, clock, job }: Running): Promise<unknown> {
  const { is, name, hasUndo } = work;
  const undo = hasUndo && { undo: () => check.undoes(call, name) };
  if (is === "map") return ctx.map(job, [work, work], { as: name }).then((all) => all.toArray());
  if (is === "child") return ctx.run(job, work, { as: name, ...undo });
  const run = () => {
    check.starts(call, name);
    return perform(work, ctx.attempt, clock);
  };
  return ctx.step(name, run, { retry, ...undo });
}
