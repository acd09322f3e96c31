/**
 * Runs the tools that a model calls in `runAgent`, so that a replay does not run them again.
 *
 * The AI SDK gets each tool with a replaced `execute` (`durableTools`). That function runs the call
 * in one of three ways (`runTool`):
 *
 * - An ordinary tool runs in a workflow step.
 * - A tool from `taskTool` runs as a child task.
 * - A tool from `browserTool` runs in the user's browser, while the workflow waits for a signal.
 *
 * An error that the tool throws goes to the model. Any other error fails the whole `runAgent`.
 */

import { types } from "node:util";
import { InvalidOptionsError } from "../base/errors.ts";
import { checkGetters } from "../base/events/lost-getters.ts";
import { requireKnownKeys, shown } from "../base/values/options.ts";
import { type BrowserOutput, childChunk, outputSignal } from "../client/chat-stream.ts";
import type { AnyTask, BaseTask, InputOf, ResultOf, StepContext } from "../index.ts";
import { StepMisusedError } from "../task/define/steps.ts";
import { defineTask } from "../task/define/task.ts";
import { requireAnswerable } from "./approvals.ts";
import { browserOptionsOf, checkedOutput } from "./browser-tools.ts";
import { storable, thrownByTool } from "./failures.ts";
import { ai, jsonCopy, type SdkCall } from "./sdk.ts";
import { recordTool, TASK_TOOL_PREFIX, TASK_TOOLS, toolNamed } from "./tool-call.ts";
import type { Turn } from "./turn.ts";
import { TURN } from "./writer.ts";

type Execution = ai.ToolExecutionOptions<unknown>;
type Execute = (input: unknown, execution: Execution) => unknown;

/** Options of {@link taskTool}. */
export interface TaskToolOptions<Input, TaskInput> {
  /** Tells the model what the tool is for. */
  readonly description: string;
  readonly inputSchema: ai.FlexibleSchema<Input>;
  /** Makes the task's input from the model's, for example to add the tenant. Default: the same. */
  readonly input?: ((input: Input) => TaskInput) | undefined;
}

/** After each such amount of a tool's preliminary output, half as many of its values are shown. */
const PREVIEW_CHARACTERS = 131_072;

/**
 * A tool that `runAgent` runs as a child task, with that task's own steps, retries and limits. What
 * the task writes to the agent's stream is shown live as the tool's output.
 */
export function taskTool<Task extends AnyTask, Input = InputOf<Task>>(
  task: Task,
  options: TaskToolOptions<Input, InputOf<Task>>,
): ai.Tool<Input, ResultOf<Task>> {
  requireKnownKeys("taskTool", options, ["description", "inputSchema", "input"]);
  const { input = (same: unknown) => same, ...tool } = options;
  if (typeof Object(task).delay !== "function" || !tool.inputSchema) {
    throw new InvalidOptionsError(
      `taskTool takes a task and { description, inputSchema }; got ${shown(task)} and ` +
        `the inputSchema ${shown(tool.inputSchema)}.`,
    );
  }
  const execute = () => {
    throw new StepMisusedError(`The tool of the task ${task.name} works only in runAgent.`);
  };
  TASK_TOOLS.set(execute, { task, input });
  return { ...tool, execute } as unknown as ai.Tool<Input, ResultOf<Task>>;
}

/**
 * A UUID that is the same for every try of a tool call, and for no other call. Pass the second
 * argument of the tool's `execute`.
 *
 * @throws StepMisusedError (`STEP_MISUSED`) if the tool was not called by `runAgent`.
 */
export function toolCallKey(execution: { readonly toolCallId: string }): string {
  const { idempotencyKey } = Object(execution);
  if (typeof idempotencyKey === "string") return idempotencyKey;
  throw new StepMisusedError(
    "toolCallKey takes the second argument of execute, in a tool that runAgent calls.",
  );
}

/** The tools, each with an `execute` that runs as a step or a child task. */
export function durableTools(turn: Turn): ai.ToolSet {
  const entries = Object.entries(turn.settings.tools ?? {}).map(([name, tool]) => {
    if (!tool.execute) return [name, tool];
    return [name, { ...tool, execute: durableExecute(turn, name) }];
  });
  return Object.fromEntries(entries);
}

/**
 * The `execute` that the SDK calls for the tool of this name. It does not need the tool to exist,
 * because a replay may get to a call whose tool a deploy has removed.
 */
export function durableExecute(turn: Turn, name: string): Execute {
  return (input, execution) => {
    const run = async () => {
      const output = await withToolErrorsOnly(turn, () => runTool(turn, name, input, execution));
      turn.outputs.set(execution.toolCallId, output);
      return output;
    };
    return turn.browserCalls.runWithinLimit(execution.toolCallId, run);
  };
}

/**
 * Runs `step` on behalf of the SDK, which reports every rejection to the model. So this rejects
 * only with what the tool itself has thrown. Any other error fails the turn.
 */
export function withToolErrorsOnly(turn: Turn, step: () => Promise<unknown>): Promise<unknown> {
  const output = turn.unlessFailed(step).then(requireStored);
  return output.catch((error) => {
    const thrown = thrownByTool(error);
    return thrown ? Promise.reject(thrown) : turn.fail(error);
  });
}

/** A result that could not be stored throws its step's error when it is read, as the SDK will. */
function requireStored(output: unknown): unknown {
  Object.getPrototypeOf(Object(output));
  return output;
}

/** Runs `work` as a step with the `toolRetry` policy, and makes its result or error storable. */
export async function toolStep(
  turn: Turn,
  name: string,
  work: (step: StepContext) => Promise<unknown>,
): Promise<unknown> {
  const run = async (step: StepContext) => {
    const output = await work(step).catch((error) => Promise.reject(storable(error)));
    try {
      return storedOutput(output, name, turn.ctx.name);
    } catch {
      // It is not JSON. `ctx.step` then refuses it with a better error, which names the field.
      return output;
    }
  };
  const { toolRetry: retry = { attempts: 1 } } = turn.options;
  return turn.ctx.step(name, run, { retry, largeResult: true });
}

/**
 * Copies a tool's output as JSON. The copy loses the getters of class instances. A step normally
 * warns of that, but it sees only the copy, so the warning is given here.
 */
function storedOutput(output: unknown, step: string, task: string): unknown {
  const byClass = new Map<object, object>();
  const copy = jsonCopy(output, (instance) => {
    const content = contentOf(instance);
    if (content === instance) byClass.set(Object.getPrototypeOf(instance), instance);
    return content;
  });
  for (const instance of byClass.values()) {
    checkGetters(instance, { what: "result", of: `step ${step} of ${task}`, task });
  }
  return copy;
}

/**
 * Converts a `Map` or `Set`, which JSON would store as `{}`, to an object or array. Refusing them
 * would fail a tool call whose work is already done.
 */
function contentOf(instance: object): object {
  if (types.isSet(instance)) return [...instance];
  if (!types.isMap(instance)) return instance;
  const hasTextKeys = [...instance.keys()].every((key) => typeof key === "string");
  return hasTextKeys ? Object.fromEntries(instance) : [...instance];
}

/** Runs one call in the way that was recorded for it: in the browser, as a task, or as a step. */
async function runTool(
  turn: Turn,
  toolName: string,
  sdkInput: unknown,
  execution: Execution,
): Promise<unknown> {
  const { toolCallId } = execution;
  // A call has no record if it was approved in the history that was passed to `runAgent`, or if
  // another tool makes it. It then uses the current tool, and the input from the SDK.
  const call = turn.toolCalls.get(toolCallId)?.validCall;
  const currentTool = toolNamed(turn.settings.tools, toolName) as ai.Tool;
  const toolRecord = call ? call.record.tool : recordTool(currentTool);
  const toolAndInput = async () =>
    call?.requireRunnable() ?? { tool: currentTool, input: sdkInput };
  if (toolRecord?.runs === "browser") return runInBrowser(turn, toolName, toolCallId);
  const taskName = toolRecord?.task;
  if (taskName !== undefined) {
    const as = TASK_TOOL_PREFIX + turn.stepName(toolName, toolCallId);
    await turn.write(childChunk(as, toolCallId));
    const options = { as, streams: turn.stream !== false, largeResult: true };
    const child = await toolAndInput()
      .then(childOf)
      .catch((error) => ({ task: unstartableTask(taskName, error), input: null }));
    return turn.ctx.run(child.task as BaseTask<unknown, unknown>, child.input, options);
  }
  return toolStep(turn, turn.stepName("tool", toolName, toolCallId), async (step) => {
    const { tool, input } = await toolAndInput();
    // Lets the user's `onToolExecutionStart` finish first.
    await turn.callbacks.allReturned;
    const abortSignal = signalOf(turn.settings, toolName, step);
    // `toolCallKey` and `messageWriter` read the last two fields.
    const toolOptions = { ...execution, abortSignal, idempotencyKey: step.id, [TURN]: turn };
    const result = (tool.execute as Execute).call(tool, input, toolOptions);
    if (!(Symbol.asyncIterator in Object(result))) return result;
    return streamPreviews(turn, toolCallId, result as AsyncIterable<unknown>);
  });
}

/**
 * Asks the browser to run a call, and waits for the first answer. The answer is validated in a
 * step, so that a replay does not depend on the current schema.
 */
async function runInBrowser(turn: Turn, toolName: string, toolCallId: string): Promise<unknown> {
  const subject = `The tool ${toolName} runs in the browser`;
  requireAnswerable(turn, subject, "Give the tool to the agent of the chat instead.");
  // The answer refers to the call by its approval id. Unlike the provider's id, that one changes
  // when a manual retry repeats the model call.
  const id = turn.toolCalls.get(toolCallId)?.approvalId;
  if (id === undefined) throw new StepMisusedError(`${subject}, so only the model may call it.`);
  const tool = toolNamed(turn.settings.tools, toolName);
  const { timeout } = browserOptionsOf(tool) ?? {};
  await turn.browserCalls.ask({ id, toolCallId });
  const received = await turn.ctx.waitFor(
    { name: outputSignal(id) },
    { as: turn.stepName("output", toolCallId), ...(timeout !== undefined && { timeout }) },
  );
  const answer: BrowserOutput = Object(received ?? { errorText: "No page answered in time." });
  return toolStep(turn, turn.stepName("tool", toolName, toolCallId), () =>
    checkedOutput(tool, answer),
  );
}

/** The task behind a `taskTool`, and that task's input. */
function childOf({ tool, input }: { tool: ai.Tool; input: unknown }) {
  const child = TASK_TOOLS.get(Object(tool.execute));
  return { task: child?.task, input: child?.input(input) };
}

/**
 * Stands in for the task of a call that the current code cannot run. It has the same name, and
 * refuses every input with `error`. If the child has already started, `ctx.run` validates nothing
 * and returns its result. Otherwise the turn fails.
 *
 * The error is not passed to the model, because nothing records it: after a rollback of the deploy,
 * the replay would start the child instead.
 */
function unstartableTask(name: string, error: unknown): AnyTask {
  const validate = () => Promise.reject(error);
  const input = { "~standard": { version: 1, vendor: "etask", validate } } as const;
  return defineTask({ name, input, run() {} });
}

/**
 * For a tool that yields values: streams them to the chat as preliminary outputs, and resolves to
 * the last one. The more has been written, the more values are skipped.
 */
async function streamPreviews(turn: Turn, toolCallId: string, values: AsyncIterable<unknown>) {
  let [written, skipped] = [0, 0];
  let output: unknown;
  for await (output of values) {
    skipped += 1;
    if (skipped < 2 ** Math.floor(written / PREVIEW_CHARACTERS)) continue;
    const chunk = { type: "tool-output-available", toolCallId, preliminary: true };
    const copy = jsonCopy({ ...chunk, output: output ?? null }, contentOf);
    await turn.write(copy);
    written += JSON.stringify(copy).length;
    skipped = 0;
  }
  return output;
}

/** The abort signal for a tool: the step's signal, the caller's, and the tool's timeout. */
function signalOf({ abortSignal, timeout }: SdkCall, tool: string, step: StepContext): AbortSignal {
  const limits = typeof timeout === "object" ? timeout : { totalMs: timeout };
  const ms = ai.getToolTimeoutMs(timeout, tool) ?? ai.getStepTimeoutMs(timeout) ?? limits.totalMs;
  const signals = [step.signal, abortSignal, ms === undefined ? ms : AbortSignal.timeout(ms)];
  return AbortSignal.any(signals.filter((signal) => signal !== undefined));
}
