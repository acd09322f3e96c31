/**
 * compat(data): lets `runAgent` replay a workflow that began under 0.5.0.
 *
 * A tool call is normally recorded with its parsed input or its error, and with how its tool runs.
 * 0.5.0 recorded only the model's text (the call's `part`). This file reconstructs the rest from
 * the traces that the first run has left: the task's stream has the input or error that the chat
 * showed, and the workflow's steps tell whether the call ran as a step or as a child task. Whatever
 * has left no trace is taken from the current tool.
 */

import { isEtaskError } from "../base/errors.ts";
import type { StepView } from "../index.ts";
import { recordShown } from "./parsed-value.ts";
import type { ai } from "./sdk.ts";
import { appOf } from "./stream-copy.ts";
import {
  type CallPart,
  type Offer,
  TASK_TOOL_PREFIX,
  ToolCall,
  type ToolCallRecord,
  type ToolRecord,
} from "./tool-call.ts";
import type { Turn } from "./turn.ts";

/** The stream event with which the chat showed a valid or an invalid call. */
type Shown = Extract<ai.UIMessageChunk, { type: "tool-input-available" | "tool-input-error" }>;

/** The calls that were shown, by their id, and the workflow's steps, by their name. */
interface Traces {
  readonly shown: ReadonlyMap<string, Shown>;
  readonly steps: ReadonlyMap<string, StepView>;
}

/** Caches the traces, so that each call of `runAgent` (a `Turn`) reads them once. */
const TRACES = new WeakMap<Turn, Promise<Traces>>();

/**
 * Reconstructs a call that has no record. `from` says which step returned the call: that of the
 * model, or that of `repairToolCall`. `offer` has the current tools.
 */
export async function unparsedCall(
  turn: Turn,
  offer: Offer,
  part: CallPart,
  from: "model" | "repair",
): Promise<ToolCall> {
  const traces = TRACES.get(turn) ?? readTraces(turn);
  TRACES.set(turn, traces);
  const { shown, steps } = await traces;
  const { toolCallId, toolName } = part;
  const current = await ToolCall.parse(offer, part);
  const chunk = shown.get(toolCallId);
  const tool = toolOf(turn, steps, current, chunk?.toolName === toolName ? chunk : undefined);
  const callOf = (record: ToolCallRecord) => new ToolCall(offer, part, { ...record, ...tool });
  // A repair step exists, so the call was invalid.
  if (from === "model" && steps.has(turn.name("repair", toolCallId))) {
    const error = errorOf(chunk) ?? current.record.error ?? { name: "Error", message: "Invalid." };
    return callOf({ error, repairs: true });
  }
  // The chat has no trace, but the tool has started. So the call was valid, although the current
  // code refuses it.
  if (!chunk && current.record.error && hasStarted(turn, steps, part)) return callOf({});
  // Nothing is known of the input, so it is parsed like that of a new call.
  if (!chunk) return new ToolCall(offer, current.part, { ...current.record, ...tool });
  const error = errorOf(chunk);
  return callOf(error ? { error } : recordShown(chunk.input, current.record, current.part.input));
}

async function readTraces({ ctx, stream, transcript }: Turn): Promise<Traces> {
  const chunks = stream === false ? [] : await transcript.partial([]);
  const shown = new Map<string, Shown>();
  for (const chunk of chunks) {
    const isCall = chunk.type === "tool-input-available" || chunk.type === "tool-input-error";
    if (isCall) shown.set(chunk.toolCallId, chunk);
  }
  const { steps = [] } = (await appOf(ctx)?.tasks.tree(ctx.id).catch(unlessMissing)) ?? {};
  return { shown, steps: new Map(steps.map((step) => [step.name, step])) };
}

/** Ignores a missing task, because the test helper `runHandler` stores none. */
function unlessMissing(error: unknown): undefined {
  if (!isEtaskError(error) || error.code !== "TASK_NOT_FOUND") throw error;
}

/** Parses the error that the chat showed as "Name: message". */
function errorOf(chunk: Shown | undefined): ToolCallRecord["error"] {
  if (chunk?.type !== "tool-input-error") return undefined;
  const [, name = "", message = chunk.errorText] = /^(\w+): (.*)$/s.exec(chunk.errorText) ?? [];
  return { name, message };
}

function hasStarted(turn: Turn, steps: Traces["steps"], { toolName, toolCallId }: CallPart) {
  const name = turn.name(toolName, toolCallId);
  return steps.has(TASK_TOOL_PREFIX + name) || steps.has(turn.name("tool", toolName, toolCallId));
}

/**
 * Reconstructs the settings of a call's tool. It starts from those of the current tool, and
 * overrides them with what the steps and the chat prove. Returns `{}` if nothing shows that such a
 * tool existed.
 */
function toolOf(
  turn: Turn,
  steps: Traces["steps"],
  { part, record }: ToolCall,
  chunk: Shown | undefined,
): { tool?: ToolRecord } {
  const { toolName, toolCallId } = part;
  const child = steps.get(TASK_TOOL_PREFIX + turn.name(toolName, toolCallId))?.tasks[0]?.task;
  const hasRun = steps.has(turn.name("tool", toolName, toolCallId));
  const wasValid = chunk?.type === "tool-input-available" && !part.providerExecuted;
  if (!record.tool && !child && !hasRun && !wasValid) return {};
  const tool: Record<string, unknown> = { ...(record.tool ?? { runs: "step" }) };
  if (child) Object.assign(tool, { runs: "task", task: child.name });
  if (hasRun) Object.assign(tool, { runs: "step", task: undefined });
  if (chunk) Object.assign(tool, { title: chunk.title, metadata: chunk.toolMetadata });
  if (wasValid) tool.type = chunk.dynamic ? "dynamic" : undefined;
  return { tool };
}
