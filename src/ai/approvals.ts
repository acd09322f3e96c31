/** Records what approval policies decide, and waits for the answers of people. */

import { type ApprovalAnswer, approvalSignal, CHAT_STREAM } from "../client/chat-stream.ts";
import { StepMisusedError } from "../task/define/steps.ts";
import { storable } from "./failures.ts";
import { type ai, type SdkCall, validated } from "./sdk.ts";
import { TASK_TOOL_PREFIX } from "./tool-call.ts";
import type { ToolCallFacts, Turn } from "./turn.ts";

type Policy = Extract<SdkCall["toolApproval"], (...given: never[]) => unknown>;

/** The SDK's request to approve a tool call. */
export type ApprovalRequest = ai.ToolApprovalRequestOutput<ai.ToolSet>;

/** The tools that have an approval policy. */
export function guardedTools({ toolApproval = {}, tools = {} }: SdkCall): ToolCallFacts["guarded"] {
  if (typeof toolApproval === "function") return "all";
  return Object.keys(tools).filter(
    (name) => Object.hasOwn(toolApproval, name) || tools[name]?.needsApproval,
  );
}

/** The call's policies as steps, so that a replay gets the same decisions. */
export function durablePolicy(turn: Turn): Policy {
  const asked = new Set<string>();
  return async (request) => {
    const { toolCallId, toolName } = request.toolCall;
    const { guarded = "all" } = turn.toolCalls.get(toolCallId) ?? {};
    if (guarded !== "all" && !guarded.includes(toolName)) return undefined;
    // The SDK asks again before it runs a tool that a person has approved.
    const name = turn.name(asked.has(toolCallId) ? "recheck" : "policy", toolCallId);
    asked.add(toolCallId);
    const work = () => decide(turn.call, request).catch((error) => Promise.reject(storable(error)));
    return turn.unlessFailed(() => turn.ctx.step(name, work)) as Promise<ai.ToolApprovalStatus>;
  };
}

/** Asks the policies in the SDK's order. */
async function decide(
  { toolApproval = {}, tools = {} }: SdkCall,
  request: Parameters<Policy>[0],
): Promise<ai.ToolApprovalStatus> {
  if (typeof toolApproval === "function") return toolApproval(request);
  const { toolCall, messages, runtimeContext, toolsContext } = request;
  const { toolCallId, toolName, input } = toolCall;
  const tool = tools[toolName];
  const context = await validated(tool?.contextSchema, Object(toolsContext)[toolName]);
  const policy = Object.hasOwn(toolApproval, toolName) ? toolApproval[toolName] : undefined;
  if (typeof policy === "function") {
    return policy(input, { toolCallId, messages, toolContext: context, runtimeContext } as never);
  }
  if (policy) return policy;
  const { needsApproval: needs } = tool ?? {};
  const asks =
    typeof needs === "function"
      ? await needs(input as never, { toolCallId, messages, context } as never)
      : needs;
  return asks ? "user-approval" : undefined;
}

/** The recorded id of an approval, which pages see. The SDK's own id differs in each replay. */
export function approvalIdOf(
  turn: Turn,
  { approvalId, toolCall }: Omit<ApprovalRequest, "type">,
): string {
  return turn.toolCalls.get(toolCall.toolCallId)?.approvalId ?? approvalId;
}

/** @throws StepMisusedError (`STEP_MISUSED`) if no page would see a tool's request for input. */
export function requireAnswerable(turn: Turn, needs: string, instead: string): void {
  if (turn.ctx.id.includes(`/${TASK_TOOL_PREFIX}`)) {
    throw new StepMisusedError(
      `${needs}, but ${turn.ctx.name} runs as part of a tool, where nobody can answer. ${instead}`,
    );
  }
  if (turn.stream !== CHAT_STREAM) {
    throw new StepMisusedError(
      `${needs}, which is requested in the stream "${CHAT_STREAM}". ` +
        "Remove the option stream of runAgent.",
    );
  }
}

/** Waits for the answer to a request, and denies it if none comes in time. */
export async function answerTo(turn: Turn, request: ApprovalRequest): Promise<ApprovalAnswer> {
  const { approvalTimeout: timeout } = turn.options;
  const signal = { name: approvalSignal(approvalIdOf(turn, request)) };
  const answer = await turn.ctx.waitFor(signal, {
    as: turn.name("approval", request.toolCall.toolCallId),
    ...(timeout !== undefined && { timeout }),
  });
  if (answer === undefined) return { approved: false, reason: "Nobody answered in time." };
  const { approved, reason } = Object(answer);
  return { approved: approved === true, ...(typeof reason === "string" && { reason }) };
}
