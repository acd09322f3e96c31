/**
 * The inside of a runner, the same in a thread and in a process: loads tasks, runs one attempt at a
 * time, and answers.
 *
 * Errors of the handler are returned as data, after the task's retry policy has judged them here,
 * where their classes exist. An error that nothing can catch would end an ordinary Node process.
 * Here it is reported to the worker (`crashed`), which ends this runner and fails the current
 * attempt, if there is one.
 */

import { listen } from "../../base/events/events.ts";
import { systemClock } from "../../base/time/clock.ts";
import { copyJson } from "../../base/values/json.ts";
import { AttemptAbort } from "../../task/attempts/attempt-abort.ts";
import { isolatedTask } from "../../task/attempts/attempt-here.ts";
import { failureWithFields } from "../../task/attempts/error-fields.ts";
import { isAgain, isRetryAt, isSnooze } from "../../task/define/outcome.ts";
import { refusesRetry, resolveRetry } from "../../task/define/retry-policy.ts";
import { runTask } from "../../task/define/run-task.ts";
import { isRefusedInput, parseStoredInput } from "../../task/define/stored-input.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { type FailureHints, failureOf, hintsOf, invalidRetryAfter } from "../../task/failure.ts";
import { inputOf, resultOf } from "../../task/read/task-payloads.ts";
import { givenTo } from "../steps/engine/loose-failures.ts";
import { findTask } from "./find-task.ts";
import { markRunner } from "./in-runner.ts";
import type {
  FromRunner,
  ReturnedValue,
  RunCall,
  RunOutcome,
  TaskLocation,
  ToRunner,
} from "./protocol.ts";
import { RunnerContext } from "./runner-context.ts";

/** The connection to the worker, and the runner's own measurements. */
export interface RunnerPort {
  send(message: FromRunner): void;
  receive(listener: (message: ToRunner) => void): void;
  /** Called when a request starts and when it has ended. */
  busy(busy: boolean): void;
  usedBytes(): number;
}

const LOADED = { kind: "loaded" } as const;

/** Serves requests until the worker ends the runner. */
export function serveRunner(port: RunnerPort): void {
  markRunner();
  const crash = (error: unknown) => port.send({ kind: "crashed", failure: failureOf(error) });
  process.on("uncaughtException", crash);
  process.on("unhandledRejection", (error, promise) => {
    if (!givenTo(error)?.forgotten(promise, error)) crash(error);
  });
  // A runner has no logger, so the worker has to warn.
  listen("etask:task:getters-lost", (warning) => port.send({ kind: "getters-lost", warning }));
  listen("etask:tsconfig:conflict", (warning) => port.send({ kind: "tsconfig-conflict", warning }));
  const tasks = new Map<string, RegisteredTask>();
  let current: { abort: AttemptAbort; context: RunnerContext } | undefined;
  const load = async (location: TaskLocation): Promise<RegisteredTask> => {
    const task = tasks.get(location.name) ?? (await findTask(location));
    tasks.set(location.name, task);
    return task;
  };
  const answer = async (
    message: Exclude<ToRunner, { kind: "abort" | "receipt" }>,
  ): Promise<void> => {
    const abort = new AttemptAbort();
    const context = new RunnerContext(port.send, systemClock);
    current = { abort, context };
    port.busy(true);
    const outcome =
      message.kind === "run"
        ? await outcomeOf(message.call, abort, context, load)
        : await load(message.place).then(() => LOADED, thrown);
    current = undefined;
    port.busy(false);
    port.send({ ...outcome, usedBytes: port.usedBytes() });
  };
  port.receive((message) => {
    if (message.kind === "abort") current?.abort.abort(message.reason);
    else if (message.kind === "receipt") current?.context.streams.receive(message);
    else answer(message);
  });
  port.send({ kind: "ready" });
}

/** Never rejects: every error becomes an outcome. */
async function outcomeOf(
  call: RunCall,
  abort: AttemptAbort,
  context: RunnerContext,
  load: (location: TaskLocation) => Promise<RegisteredTask>,
): Promise<RunOutcome> {
  let task: RegisteredTask | undefined;
  try {
    isolatedTask.id = call.id;
    task = await load(call);
    // The handler may change its input, from which its key is derived.
    const input = await parseStoredInput(task.input, call.name, copyJson(call.input));
    const result = await runTask(task, input, context.of(call, abort));
    await context.streams.requireHandled();
    return { kind: "returned", result: returned(result, call) };
  } catch (error) {
    if (isRefusedInput(error)) return { kind: "refused-input", failure: failureOf(error) };
    return judged(task, error);
  } finally {
    context.close();
  }
}

function returned(result: unknown, { name, resultBytesMax }: RunCall): ReturnedValue {
  if (isAgain(result)) return { kind: "again", input: inputOf(result.input, resultBytesMax, name) };
  if (isSnooze(result)) {
    return { kind: "snooze", delayMs: result.delayMs, reason: result.reason };
  }
  if (isRetryAt(result)) return { kind: "retry-at", when: result.when, reason: result.reason };
  if (result === undefined) return { kind: "nothing" };
  return { kind: "json", json: JSON.stringify(resultOf(name, result, resultBytesMax)) };
}

/** Judges an error by the task's retry policy, because in the worker it would lack its class. */
function judged(task: RegisteredTask | undefined, error: unknown): RunOutcome {
  const hints = hintsOf(error);
  const invalid = invalidRetryAfter(error);
  // A runner has no logger, so the worker has to warn of it.
  if (invalid !== undefined) Object.assign(hints, { retryAfterMs: invalid });
  if (task?.retry === undefined) return thrown(error, hints);
  try {
    const final = hints.final || refusesRetry(resolveRetry(task.retry), error);
    return thrown(error, { ...hints, ...(final ? { final } : undefined) });
  } catch (broken) {
    const failure = { ...failureOf(broken), cause: failureOf(error) };
    return { kind: "threw", failure, hints: { final: true } };
  }
}

function thrown(error: unknown, hints: FailureHints = {}): RunOutcome {
  return { kind: "threw", failure: failureWithFields(error), hints };
}
