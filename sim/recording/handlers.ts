/** Records the calls of a task's handler, and the steps that it requests. */

import { onAbort } from "../../src/base/async/aborted.ts";
import type { BatchCollector, BatchContextField } from "../../src/task/define/batch.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { BATCH, CALLS_AGENT } from "../../src/task/define/internal-members.ts";
import { isAgain, isRetryAt, isSnooze } from "../../src/task/define/outcome.ts";
import type { BaseTask } from "../../src/task/define/task.ts";
import type { Call, Journal, Run, RunEnd, Step, Task, Work } from "../promises/journal.ts";
import { askedBy, msOf } from "../promises/options.ts";
import { byStart } from "../promises/spans.ts";
import { around, jsonOf, type Method, observed, type Witness } from "./recorder.ts";

/** For each kind of step, the index of its options among the arguments. */
const OPTIONS_AT = { step: 2, run: 2, map: 2, sleep: 2, waitFor: 1, callback: 1 } as const;

/** One call of a handler while it is recorded. */
interface Recording {
  readonly witness: Witness;
  readonly run: Run;
  readonly ctx: TaskContext;
  isKept(): boolean;
}

/** Records each call of a handler, unless a restore loses its take. */
export function recordHandler(witness: Witness, task: BaseTask): void {
  const { recorder, process } = witness;
  if (CALLS_AGENT in task) {
    recorder.journal.agentTypes.add(task.name);
    return;
  }
  around(task, "run", (original, [input, context]) => {
    const ctx = context as TaskContext;
    const phase = recorder.takes.get(`${ctx.id}@${ctx.fence}`);
    // A derived task calls the handler of its base.
    if (!phase || ctx.name !== task.name || witness.isLost(ctx.fence)) return original(input, ctx);
    const run: Run = {
      ...recorder.open(),
      phase,
      process,
      input: jsonOf(input),
      asked: askedBy(
        task.name,
        { ...task, ...callerOf(recorder.journal, phase.task)?.options },
        input,
      ),
      isBatched: BATCH in task,
      steps: [],
    };
    phase.runs.push(run);
    phase.task.runs.push(run);
    onAbort(ctx.signal, () => Object.assign(run, { abortedAt: recorder.now }));
    recordSteps({ witness, run, ctx, isKept: witness.span() });
    if (run.isBatched) recordBatch(witness, ctx);
    around(ctx, "setCost", (setCost, args) => {
      run.realCost = Number(args[0]);
      return setCost(...args);
    });
    const end = (how: RunEnd) => Object.assign(run, { until: recorder.now, end: how });
    return observed(
      () => original(input, ctx),
      (result) => end(endByResult(result)),
      // Whatever a handler throws after an abort counts as that abort.
      (error) => end(endByError((run.steps.length === 0 && ctx.signal.reason) || error)),
    );
  });
}

/** Records which tasks share one call of a batch's handler. */
function recordBatch({ recorder }: Witness, ctx: TaskContext): void {
  const { meeting } = ctx as Partial<BatchContextField>;
  if (!meeting) return;
  const join: BatchCollector["join"] = (call, callTogether) =>
    meeting.join(call, (calls, stop) => {
      const takes = calls.flatMap(
        ({ context: { id, fence } }) => recorder.takes.get(`${id}@${fence}`) ?? [],
      );
      const joined = takes.sort(byStart).slice(1);
      for (const run of joined.flatMap(({ runs }) => runs)) run.hasJoinedBatch = true;
      return callTogether(calls, stop);
    });
  Object.defineProperty(ctx, "meeting", { value: { join }, configurable: true });
}

/** The call whose options a task has got. */
function callerOf({ calls }: Journal, { id, order }: Task): Call | undefined {
  const isOfSchedule = (call: Call) =>
    call.method === "schedules.upsert" && id.startsWith(`${call.subject}@`);
  return order?.call ?? calls.findLast(isOfSchedule);
}

function endByResult(result: unknown): RunEnd {
  if (isSnooze(result)) return { is: "snooze", ms: result.delayMs };
  if (isRetryAt(result)) return { is: "retryAt", ms: Object(result.when).delayMs };
  return { is: isAgain(result) ? "again" : "result" };
}

function endByError(error: unknown): RunEnd {
  const { code, reason, final } = Object(error);
  if (code === "ATTEMPT_ABORTED") return { is: "abort", reason };
  return { is: final ? "final error" : "error" };
}

/** Reading such a method makes the task a workflow, so the original is read only for a call. */
function recordSteps(recording: Recording): void {
  const { ctx } = recording;
  for (const kind of Object.keys(OPTIONS_AT) as Step["kind"][]) {
    const value = (...args: unknown[]) =>
      request(recording, kind, Reflect.get(Object.getPrototypeOf(ctx), kind, ctx), args);
    Object.defineProperty(ctx, kind, { value, configurable: true });
  }
  const race = (...args: unknown[]) => {
    recording.run.hasRace = true;
    return (Reflect.get(Object.getPrototypeOf(ctx), "race", ctx) as Method)(...args);
  };
  Object.defineProperty(ctx, "race", { value: race, configurable: true });
}

function request(recording: Recording, kind: Step["kind"], original: Method, args: unknown[]) {
  const { witness, run, ctx, isKept } = recording;
  const [first, second] = args;
  const options = Object(args[OPTIONS_AT[kind]]);
  const name = options.as ?? Object(first).name ?? first;
  const repeats = run.steps.filter((each) => each.name.split("#")[0] === name).length;
  const time = kind === "sleep" ? second : kind === "waitFor" ? options.timeout : undefined;
  const step: Step = {
    ...witness.recorder.open(),
    run,
    kind,
    name: repeats > 0 ? `${name}#${repeats}` : name,
    round: run.steps[0]?.round ?? ctx.idempotencyKey,
    ms: msOf(time),
    date: time instanceof Date ? time.getTime() - witness.recorder.journal.epochMs : undefined,
    hasUndo: options.undo !== undefined,
    undoIfUnsure: options.undoIfUnsure === true,
    // Under `atMostOnce`, a step does not inherit the policy of its workflow.
    retry:
      options.retry || run.asked.atMostOnce
        ? askedBy(name, { retry: options.retry }, undefined)
        : run.asked,
    works: [],
  };
  run.steps.push(step);
  if (kind === "step") args[1] = working(witness, step, second as Method, false);
  if (step.hasUndo) args[2] = { ...options, undo: working(witness, step, options.undo, true) };
  const succeeded = (result: unknown) => {
    step.until = witness.recorder.now;
    if (isKept()) step.result = kind === "map" || kind === "callback" ? kind : jsonOf(result);
  };
  const failed = (error: unknown) =>
    Object.assign(step, { until: witness.recorder.now, code: Object(error).code });
  return observed(() => original(...args), succeeded, failed);
}

function working({ recorder }: Witness, step: Step, action: Method, isUndo: boolean): Method {
  return (...args) => {
    const own = Object(args[isUndo ? 1 : 0]);
    const work: Work = { ...recorder.open(), isUndo, key: own.id };
    step.works.push(work);
    const end = (how: RunEnd) => Object.assign(work, { until: recorder.now, end: how });
    return observed(
      () => action(...args),
      (result) => end(endByResult(result)),
      (error) => end(own.signal.aborted ? { is: "abort", reason: "any" } : endByError(error)),
    );
  };
}
