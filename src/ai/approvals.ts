/**
 * Makes the AI SDK's tool approvals durable, for `runAgent`.
 *
 * Before the SDK runs a tool call, it asks the user's approval policy (`toolApproval`, or the
 * tool's `needsApproval`) whether the call may run or needs a person's consent. We evaluate the
 * policy in a workflow step, so a replay gets the same decision. If a person must decide, the
 * workflow sleeps until the browser sends the answer as a signal.
 */

import { type ApprovalAnswer, approvalSignal, CHAT_STREAM } from "../client/chat-stream.ts";
import { StepMisusedError } from "../task/define/steps.ts";
import { storable } from "./failures.ts";
import { type ai, type SdkCall, validated } from "./sdk.ts";
import { TASK_TOOL_PREFIX } from "./tool-call.ts";
import type { ToolCallInfo, Turn } from "./turn.ts";

type Policy = Extract<SdkCall["toolApproval"], (...given: never[]) => unknown>;

/** The SDK's request to approve a tool call. */
export type ApprovalRequest = ai.ToolApprovalRequestOutput<ai.ToolSet>;

/** The names of the tools that have an approval policy; `"all"` if one function decides for all. */
export function guardedTools({ toolApproval = {}, tools = {} }: SdkCall): ToolCallInfo["guarded"] {
  if (typeof toolApproval === "function") return "all";
  return Object.keys(tools).filter(
    (name) => Object.hasOwn(toolApproval, name) || tools[name]?.needsApproval,
  );
}

/**
 * The `toolApproval` function that we pass to the SDK. It evaluates the user's policy in a step. A
 * tool that had no policy when the model called it gets no step.
 */
export function durablePolicy(turn: Turn): Policy {
  const evaluatedCallIds = new Set<string>();
  return async (request) => {
    const { toolCallId, toolName } = request.toolCall;
    const { guarded = "all" } = turn.toolCalls.get(toolCallId) ?? {};
    if (guarded !== "all" && !guarded.includes(toolName)) return undefined;
    // The SDK asks a second time before it runs a tool that a person has approved. That evaluation
    // needs a step name of its own.
    const name = turn.stepName(evaluatedCallIds.has(toolCallId) ? "recheck" : "policy", toolCallId);
    evaluatedCallIds.add(toolCallId);
    const work = () =>
      decide(turn.settings, request).catch((error) => Promise.reject(storable(error)));
    return turn.unlessFailed(() => turn.ctx.step(name, work)) as Promise<ai.ToolApprovalStatus>;
  };
}

/**
 * Evaluates the first policy that exists, in the SDK's order: `toolApproval` as a function, its
 * entry for this tool, and the tool's own `needsApproval`.
 */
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
  const isNeeded =
    typeof needs === "function"
      ? await needs(input as never, { toolCallId, messages, context } as never)
      : needs;
  return isNeeded ? "user-approval" : undefined;
}

/**
 * The id of an approval as browsers see it. It is recorded with the model's response, whereas the
 * SDK's own id differs in each replay.
 */
export function stableApprovalId(
  turn: Turn,
  { approvalId, toolCall }: Omit<ApprovalRequest, "type">,
): string {
  return turn.toolCalls.get(toolCall.toolCallId)?.approvalId ?? approvalId;
}

/**
 * Checks that a browser can see, and so answer, a tool's request for input. It cannot if this
 * workflow itself runs below a `taskTool`, or writes to another stream than the chat's. `needs` and
 * `instead` are the problem and the advice for the error message.
 *
 * @throws StepMisusedError (`STEP_MISUSED`) if no browser would see the request.
 */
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

/** Waits for the signal that answers a request. After `approvalTimeout`, returns a denial. */
export async function answerTo(turn: Turn, request: ApprovalRequest): Promise<ApprovalAnswer> {
  const { approvalTimeout: timeout } = turn.options;
  const signal = { name: approvalSignal(stableApprovalId(turn, request)) };
  const answer = await turn.ctx.waitFor(signal, {
    as: turn.stepName("approval", request.toolCall.toolCallId),
    ...(timeout !== undefined && { timeout }),
  });
  if (answer === undefined) return { approved: false, reason: "Nobody answered in time." };
  const { approved, reason } = Object(answer);
  return { approved: approved === true, ...(typeof reason === "string" && { reason }) };
}
