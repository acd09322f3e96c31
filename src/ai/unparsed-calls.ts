/**
 * compat(data): rebuilds the record of a tool call from 0.5.0, which stored only the model's text.
 * The parsed input is in the turn's stream, and the turn's steps tell how the call was run.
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

type Shown = Extract<ai.UIMessageChunk, { type: "tool-input-available" | "tool-input-error" }>;

/** The calls that were shown, by their id, and the workflow's steps, by their name. */
interface Traces {
  readonly shown: ReadonlyMap<string, Shown>;
  readonly steps: ReadonlyMap<string, StepView>;
}

const TRACES = new WeakMap<Turn, Promise<Traces>>();

/** A call without a record, from the step of the model or of a repair. */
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
  if (from === "model" && steps.has(turn.name("repair", toolCallId))) {
    const error = errorOf(chunk) ?? current.record.error ?? { name: "Error", message: "Invalid." };
    return callOf({ error, repairs: true });
  }
  if (!chunk && current.record.error && hasStarted(turn, steps, part)) return callOf({});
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

/** `runHandler` stores no task. */
function unlessMissing(error: unknown): undefined {
  if (!isEtaskError(error) || error.code !== "TASK_NOT_FOUND") throw error;
}

function errorOf(chunk: Shown | undefined): ToolCallRecord["error"] {
  if (chunk?.type !== "tool-input-error") return undefined;
  const [, name = "", message = chunk.errorText] = /^(\w+): (.*)$/s.exec(chunk.errorText) ?? [];
  return { name, message };
}

function hasStarted(turn: Turn, steps: Traces["steps"], { toolName, toolCallId }: CallPart) {
  const name = turn.name(toolName, toolCallId);
  return steps.has(TASK_TOOL_PREFIX + name) || steps.has(turn.name("tool", toolName, toolCallId));
}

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
