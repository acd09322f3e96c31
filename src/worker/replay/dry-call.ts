/**
 * Calls a workflow's handler in a dry replay (`dry-host.ts`).
 *
 * It takes the steps that a worker takes in `run/attempt-stages.ts`: middleware, validation of the
 * input, the handler, and the check that the handler has skipped no recorded step. But the context
 * discards logs, progress and streams. The `DryHost` stands in for the worker, and is told the
 * verdict: `leave()` if the code fits the history, and `fail(error)` if the workflow would fail.
 */

import { currentMicrotasks } from "../../base/async/microtasks.ts";
import { untilOver } from "../../base/async/within.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { nextTurn } from "../../base/time/clock.ts";
import { copyJson } from "../../base/values/json.ts";
import { handlers } from "../../task/attempts/attempt-here.ts";
import type { Host } from "../../task/define/bindings.ts";
import { addedHeaders } from "../../task/define/headers.ts";
import {
  type AttemptReport,
  aroundAttempt,
  type MoreHeaders,
} from "../../task/define/middleware.ts";
import { isRetryAt, isSnooze } from "../../task/define/outcome.ts";
import { runTask } from "../../task/define/run-task.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { isUndoing } from "../../task/records/current.ts";
import { AttemptContext, type ContextRun } from "../run/attempt-context.ts";
import { checkedInput } from "../run/call-handler.ts";
import { earlierCallGotFurther, pauseAfterThrow } from "../steps/engine/pause.ts";
import { readStandInsIn } from "../steps/engine/step-results.ts";
import { EnqueueNotes } from "../steps/enqueues/enqueue-notes.ts";
import { type NotingRun, ReplayableHandler } from "../steps/enqueues/replayable-handler.ts";
import { recordedValues, withRecorded } from "../steps/generated-input.ts";
import { endsWithoutPause } from "../steps/kinds/turn-undos.ts";
import { createStreamWriter } from "../streams/stream-writer.ts";
import type { DryHost } from "./dry-host.ts";

/** The outcome that middleware sees: the attempt does not count. */
const RELEASED: AttemptReport = { outcome: "released" };

/**
 * Runs the handler inside the app's middleware, and tells `host` how the call ends. Never settles
 * if the engine abandons the handler at a step.
 */
export async function callDry(host: DryHost, task: RegisteredTask, appHost: Host): Promise<void> {
  const context = new AttemptContext(contextRunOf(host), host.spec, {
    store: appHost.app.store,
    host: appHost,
  });
  const addHeaders = (headers: MoreHeaders) => {
    context.headers = { ...context.headers, ...addedHeaders(headers) };
  };
  const ended = untilOver({ signals: [host.giveUp] }).then(() => RELEASED);
  const stages = () => replay(host, task, context).catch((error) => judgeThrown(host, error));
  host.restartTimeout();
  try {
    await aroundAttempt(host.middleware, context, stages, ended, addHeaders);
    host.leave();
  } catch (error) {
    host.fail(error);
  }
}

async function replay(host: DryHost, task: RegisteredTask, context: AttemptContext): Promise<void> {
  const { spec, attempt, runtime } = host;
  const checked = await checkedInput(task, spec, copyJson(spec.input));
  const input = withRecorded(checked, spec.input, recordedValues(host.journal, spec));
  // A workflow that is being undone is replayed only until its handler has registered every
  // `undo` function that is needed.
  const undos = isUndoing(attempt.state) ? host.workflow.undos : undefined;
  if (undos?.areAllRegistered || host.giveUp.aborted) return;
  host.calledAt = runtime.clock.monotonic();
  // As in a worker, this tells the engine that the handler has not reached its first `await`.
  host.isCalling = true;
  host.calledIn = currentMicrotasks();
  const here = new ReplayableHandler(notingRunOf(host), context.app.host.place, "");
  const running = handlers.run(here, () => runTask(task, input, context));
  host.isCalling = false;
  if (undos) return replayForUndos(host, running);
  const result = await running;
  // A handler that asks to run later has not ended, so it cannot have skipped a step by returning.
  if (!isSnooze(result) && !isRetryAt(result)) await host.workflow.checkEarlyReturn();
  readStandInsIn(host.workflow, result);
  if (host.workflow.misuse) throw host.workflow.misuse;
}

/** As in `run/undo-attempt.ts`: an error of the handler matters only if it pauses the workflow. */
async function replayForUndos({ workflow }: DryHost, running: Promise<unknown>): Promise<void> {
  try {
    await workflow.undos.followReplay(running);
    // If the handler has ended, the engine must check at this position for skipped steps.
    if (workflow.undos.replay?.hasSettled) workflow.returnedAt = workflow.history.last;
  } catch (error) {
    if (!endsWithoutPause(workflow)) await pauseAfterThrow(workflow, error);
  }
  workflow.loop.wake();
  // Never resolve: the engine ends the replay when it has delivered all the events that it can.
  await new Promise(() => {});
}

/**
 * Handles an error of the handler. It is a problem if the workflow had got past this point before,
 * or if the handler has misused a step. An error at the end of the history is none, because the old
 * code may throw it, too.
 */
async function judgeThrown(host: DryHost, error: unknown): Promise<void> {
  const { workflow } = host;
  if (await pauseAfterThrow(workflow, error)) return;
  // Stop the engine's loop. Other branches may still request steps in this turn of the event loop.
  workflow.hasReturned = true;
  await nextTurn(host.runtime.clock);
  if (workflow.misuse || earlierCallGotFurther(workflow)) host.fail(workflow.misuse ?? error);
}

/** Gives the handler the tasks that it has enqueued outside of steps, as a worker does. */
function notingRunOf(host: DryHost): NotingRun {
  const notes = new EnqueueNotes(host, host.runtime.clock);
  return { workflow: undefined, ensureEnqueues: () => (host.giveUp.aborted ? undefined : notes) };
}

/** The stand-in for the running attempt that a context needs. It discards all output. */
function contextRunOf(host: DryHost): ContextRun {
  // `ctx.signal` never aborts, because a listener might clean up what the real workflow needs.
  const { signal } = new AbortController();
  const discard = () => {};
  // After the replay, writes to a stream never resolve. That halts a pipe which is still running.
  const add = () => (host.giveUp.aborted ? new Promise<void>(discard) : undefined);
  return {
    attempt: host.attempt,
    spec: host.spec,
    signal,
    sharesSignal: false,
    output: { report: discard, advance: discard, setCost: discard, log: discard },
    beginWorkflow: () => host.workflow,
    ensureStreams: () => ({
      writer: (name) => createStreamWriter(name, { add, beginPipe: () => signal }),
    }),
    ensureAgentCalls: () => {
      throw new InvalidOptionsError("A replay cannot call an agent. Move the call into ctx.run.");
    },
  };
}
