/** Calls a handler as `run/attempt-stages.ts` does, with a context that discards its output. */

import { untilOver } from "../../base/async/within.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { nextTurn } from "../../base/time/clock.ts";
import { copyJson } from "../../base/values/json.ts";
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
import { hadPassed, pauseAfter } from "../steps/engine/pause.ts";
import { endsWithoutPause } from "../steps/kinds/turn-undos.ts";
import { createStreamWriter } from "../streams/stream-writer.ts";
import type { DryHost } from "./dry-host.ts";

const RELEASED: AttemptReport = { outcome: "released" };

/** Tells `host` how the call ends. Never settles if the engine abandons the handler. */
export async function callDry(host: DryHost, task: RegisteredTask, app: Host): Promise<void> {
  const context = new AttemptContext(runOf(host), host.spec, { store: app.app.store, host: app });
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
  const input = await checkedInput(task, spec, copyJson(spec.input));
  const undos = isUndoing(attempt.state) ? host.workflow.undos : undefined;
  if (undos?.areGiven || host.giveUp.aborted) return;
  host.calledAt = runtime.clock.monotonic();
  host.isCalling = true;
  const running = runTask(task, input, context);
  host.isCalling = false;
  if (undos) return replayForUndos(host, running);
  const result = await running;
  if (!isSnooze(result) && !isRetryAt(result)) await host.workflow.judgeReturn();
  if (host.workflow.misuse) throw host.workflow.misuse;
}

/** As in `run/undo-attempt.ts`: an error of the handler matters only if it pauses the workflow. */
async function replayForUndos({ workflow }: DryHost, running: Promise<unknown>): Promise<void> {
  try {
    await workflow.undos.replayed(running);
    if (workflow.undos.replay?.hasSettled) workflow.returnedAt = workflow.history.last;
  } catch (error) {
    if (!endsWithoutPause(workflow)) await pauseAfter(workflow, error);
  }
  workflow.loop.wake();
  // The engine ends the replay when it has delivered all that it can.
  await new Promise(() => {});
}

/** An error at the end of the history is no sign of a deploy: the old code may throw it, too. */
async function judgeThrown(host: DryHost, error: unknown): Promise<void> {
  const { workflow } = host;
  if (await pauseAfter(workflow, error)) return;
  // Other branches may still request their steps in this turn of the event loop.
  workflow.hasReturned = true;
  await nextTurn(host.runtime.clock);
  if (workflow.misuse || hadPassed(workflow)) host.fail(workflow.misuse ?? error);
}

function runOf(host: DryHost): ContextRun {
  // It never aborts, because a listener might clean up what the real workflow still needs.
  const { signal } = new AbortController();
  const discard = () => {};
  // A pipe that outlives the replay is abandoned, like its handler.
  const add = () => (host.giveUp.aborted ? new Promise<void>(discard) : undefined);
  return {
    attempt: host.attempt,
    spec: host.spec,
    signal,
    sharesSignal: false,
    output: { report: discard, advance: discard, setCost: discard, log: discard },
    beginWorkflow: () => host.workflow,
    usesStreams: () => ({
      writer: (name) => createStreamWriter(name, { add, pipes: () => signal }),
    }),
    callsAgents: () => {
      throw new InvalidOptionsError("A replay cannot call an agent. Move the call into ctx.run.");
    },
  };
}
