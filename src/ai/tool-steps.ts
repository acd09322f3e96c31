/** Makes each call of a tool a step, or a child task. */

import { InvalidOptionsError } from "../base/errors.ts";
import { requireKnownKeys, shown } from "../base/values/options.ts";
import { childChunk } from "../client/chat-stream.ts";
import type { AnyTask, BaseTask, InputOf, ResultOf, StepContext } from "../index.ts";
import { StepMisusedError } from "../task/define/steps.ts";
import { storable, thrownByTool } from "./failures.ts";
import { ai, jsonCopy, type SdkCall } from "./sdk.ts";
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
  readonly input?: (input: Input) => TaskInput;
}

/** Begins the step name of a task that runs as a tool, and so is in the ids of all tasks below. */
export const TASK_TOOL_PREFIX = "tool@";

/** After each such amount of a tool's preliminary output, half as many values are shown. */
const PREVIEW_CHARACTERS = 131_072;

/** By their `execute`, which a copy of a tool keeps. */
const TASK_TOOLS = new WeakMap<object, { task: AnyTask; input(given: unknown): unknown }>();

/**
 * A tool that `runAgent` runs as a child task, with that task's own steps, retries and limits. What
 * the task writes to the agent's stream is shown live as the tool's output.
 */
export function taskTool<Task extends AnyTask, Input = InputOf<Task>>(
  task: Task,
  options: TaskToolOptions<Input, InputOf<Task>>,
): ai.Tool<Input, ResultOf<Task>> {
  requireKnownKeys("taskTool", options, ["description", "inputSchema", "input"]);
  const { input = (given: unknown) => given, ...tool } = options;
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

/** The tools as the SDK must call them. */
export function durableTools(turn: Turn): ai.ToolSet {
  const entries = Object.entries(turn.call.tools ?? {}).map(([name, tool]) => {
    if (!tool.execute) return [name, tool];
    const execute: Execute = (input, execution) =>
      forModel(turn, () => runTool(turn, name, tool, input, execution));
    return [name, { ...tool, execute }];
  });
  return Object.fromEntries(entries);
}

/** The call's `repairToolCall` as a step, since it may ask a model. */
export function durableRepair(turn: Turn): SdkCall["repairToolCall"] {
  const repair = turn.call.repairToolCall ?? turn.call.experimental_repairToolCall;
  if (!repair) return undefined;
  return async (request) => {
    const { toolCallId } = request.toolCall;
    const repaired = await forModel(turn, () =>
      toolStep(turn, turn.name("repair", toolCallId), async ({ signal }) =>
        repair({ ...request, abortSignal: signal }),
      ),
    );
    return repaired ? { ...request.toolCall, ...repaired, toolCallId } : null;
  };
}

/** The SDK tells the model what `step` throws, so only a tool's own errors may pass. */
function forModel(turn: Turn, step: () => Promise<unknown>): Promise<unknown> {
  return turn.unlessFailed(step).catch((error) => {
    const thrown = thrownByTool(error);
    return thrown ? Promise.reject(thrown) : turn.fail(error);
  });
}

async function toolStep(turn: Turn, name: string, work: (step: StepContext) => Promise<unknown>) {
  const run = async (step: StepContext) => {
    const output = await work(step).catch((error) => Promise.reject(storable(error)));
    try {
      return jsonCopy(output);
    } catch {
      // The step fails with an error that names the field.
      return output;
    }
  };
  const { toolRetry: retry = { attempts: 1 } } = turn.options;
  return turn.ctx.step(name, run, { retry, largeResult: true });
}

async function runTool(
  turn: Turn,
  toolName: string,
  tool: ai.Tool,
  input: unknown,
  execution: Execution,
): Promise<unknown> {
  const { toolCallId } = execution;
  const execute = tool.execute as Execute;
  const child = TASK_TOOLS.get(execute);
  if (child) {
    const as = TASK_TOOL_PREFIX + turn.name(toolName, toolCallId);
    await turn.write(childChunk(as, toolCallId));
    const options = { as, streams: turn.stream !== false, largeResult: true };
    return turn.ctx.run(child.task as BaseTask<unknown, unknown>, child.input(input), options);
  }
  return toolStep(turn, turn.name("tool", toolName, toolCallId), async (step) => {
    await turn.callbacks.idle;
    const abortSignal = signalOf(turn.call, toolName, step);
    const given = { ...execution, abortSignal, idempotencyKey: step.id, [TURN]: turn };
    const result = execute.call(tool, input, given);
    if (!(Symbol.asyncIterator in Object(result))) return result;
    return previewed(turn, toolCallId, result as AsyncIterable<unknown>);
  });
}

/** Resolves to the last value. Each replaces the one before, so all together may fill a stream. */
async function previewed(turn: Turn, toolCallId: string, values: AsyncIterable<unknown>) {
  let [written, skipped] = [0, 0];
  let output: unknown;
  for await (output of values) {
    skipped += 1;
    if (skipped < 2 ** Math.floor(written / PREVIEW_CHARACTERS)) continue;
    const chunk = { type: "tool-output-available", toolCallId, preliminary: true };
    const copy = jsonCopy({ ...chunk, output: output ?? null });
    await turn.write(copy);
    written += JSON.stringify(copy).length;
    skipped = 0;
  }
  return output;
}

function signalOf({ abortSignal, timeout }: SdkCall, tool: string, step: StepContext): AbortSignal {
  const limits = typeof timeout === "object" ? timeout : { totalMs: timeout };
  const ms = ai.getToolTimeoutMs(timeout, tool) ?? ai.getStepTimeoutMs(timeout) ?? limits.totalMs;
  const signals = [step.signal, abortSignal, ms === undefined ? ms : AbortSignal.timeout(ms)];
  return AbortSignal.any(signals.filter((signal) => signal !== undefined));
}
