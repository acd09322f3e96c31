/** Runs one version of the random workflows, and tells the check what their handlers do. */

import type { Clock } from "../../src/base/time/clock.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { defineSignal, type Signal } from "../../src/task/define/signal.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import { FinalError } from "../../src/task/failure.ts";
import type { Call, Code } from "./call.ts";
import type { Version, Versioned } from "./changes.ts";
import type { DeployCheck } from "./deploy-check.ts";
import type { Block, Query, Sleep, Statement, Work } from "./program.ts";

interface Running {
  readonly ctx: TaskContext;
  readonly call: Call;
  readonly check: DeployCheck;
  readonly clock: Clock;
  readonly job: BaseTask<Work, void>;
}

type Handler = (input: null, ctx: TaskContext) => Promise<void>;

/** The signal of all waits. */
export const GO: Signal<number> = defineSignal<number>("go");

const retry = { attempts: 2, delay: "300ms" } as const;

/** The error of a `throw` statement. */
class Bug extends Error {}

/**
 * The definitions for one life of a process. If `version` is a function, the code may change
 * between two calls, as if a deploy had only changed a function that the handler calls.
 */
export function tasksOf(
  types: readonly Versioned[],
  version: Version | (() => Version),
  clock: Clock,
  check: DeployCheck,
): BaseTask[] {
  const job = defineTask({
    name: "job",
    retry,
    async run(work: Work, ctx) {
      await perform(work, ctx.attempt, clock);
      check.outside.noteEffect(ctx.id.replace(/\/.*/, ""), work.effect);
    },
  });
  const workflows = types.map((type) => {
    const handle = (ctx: TaskContext, code: Omit<Code, "type">) =>
      runHandler({ ctx, call: check.called(ctx, { type, ...code }), check, clock, job });
    // A wait records a digest of its handler's text, so each version needs a function of its own.
    const own: readonly [Handler, Handler] = [
      (_, ctx) => handle(ctx, { version: 0, text: 0 }),
      (_, ctx) => handle(ctx, { version: 1, text: 1 }),
    ];
    const run: Handler =
      typeof version === "function"
        ? (_, ctx) => handle(ctx, { version: version(), text: "shared" })
        : own[version];
    return defineTask({ name: type.name, retry, run });
  });
  return [job, ...workflows] as BaseTask[];
}

async function runHandler(running: Running): Promise<void> {
  const { call, check } = running;
  try {
    await execute(runBlock(call.type.versions[call.version], running));
    call.endBy("return");
  } catch (error) {
    if (!(error instanceof Bug)) throw error;
    call.endBy("throw");
    // Rule 13 also holds a throw before a sleep of the other version, until a fix.
    const isFixed = check.areThrowsFixed && call.unrequested().length === 0;
    throw isFixed ? new FinalError("Refused.") : error;
  }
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
  const { ctx, call, check, clock } = running;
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
    case "query":
      return yield* runQuery(statement, running);
    default:
      if (statement.is === "sleep" && check.outside.skips(statement, call, clock.now()))
        return false;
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

function* runQuery(query: Query, { call, check: { outside }, clock }: Running): Execution {
  const ms = outside.lengthOf(query, call);
  call.beginQuery(ms);
  yield clock.sleep(ms);
  call.endQuery();
  const returns = outside.endsEarly(query, call);
  call.isCutShort ||= returns;
  return returns;
}

function requestSleep({ name, ms, takesSignal }: Sleep, ctx: TaskContext): Promise<unknown> {
  return takesSignal ? ctx.waitFor(GO, { as: name, timeout: ms }) : ctx.sleep(name, ms);
}

function requestWork(work: Work, { ctx, call, check, clock, job }: Running): Promise<unknown> {
  const { is, name, hasUndo } = work;
  const undo = hasUndo && { undo: () => check.undoes(call, name) };
  if (is === "map") return ctx.map(job, [work, work], { as: name }).then((all) => all.toArray());
  if (is === "child") return ctx.run(job, work, { as: name, ...undo });
  const run = async () => {
    check.starts(call, name);
    await perform(work, ctx.attempt, clock);
    check.outside.noteEffect(call.id, work.effect);
  };
  return ctx.step(name, run, { retry, ...undo });
}
