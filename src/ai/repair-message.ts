/**
 * Repairs an assistant's message that was cut off, as by a cancel, so that a model's provider
 * accepts it as history in the next call of `runAgent`.
 *
 * An AI SDK message is a list of parts: text, reasoning, tool calls and so on. A "step" here is the
 * SDK's: the parts of one model response. Some providers store each output as an "item", and the
 * SDK then sends only the item's id in place of the content. Providers refuse:
 *
 * - a tool call without a result,
 * - a reference to an item of a response that they did not finish,
 * - reasoning without the item that followed it, and such an item without its reasoning.
 *
 * So a step is kept as it is up to its first flaw. The parts from there on lose their references to
 * items, or are dropped. A call of one of the app's tools gets an error if it has no result:
 *
 *     before: reasoning(item 1), text(item 2), reasoning(item 3), text(item 4, still streaming)
 *     after:  reasoning(item 1), text(item 2), reasoning,         text
 *
 * Other providers have no items, but sign their reasoning, and refuse a tool call without it. A
 * signature stays valid after a flaw, so there all finished parts before the last call are kept
 * too.
 */

import { ai } from "./sdk.ts";

type Part = ai.UIMessage["parts"][number];
type ToolPart = ai.ToolUIPart | ai.DynamicToolUIPart;

const NO_RESULT = "The turn ended before this tool call had a result.";

/**
 * Repairs the parts of a message that is about to be saved. `chunks` are the stream events from
 * which they were built, and tell whether the last response was aborted.
 */
export function repairParts(parts: readonly Part[], chunks: readonly { type: string }[]): Part[] {
  const count = (type: string) => chunks.filter((chunk) => chunk.type === type).length;
  const steps = stepsOf(parts);
  const unfinishedStep = count("finish-step") < count("start-step") ? steps.at(-1) : undefined;
  // The last step may be unfinished only because its tools were still running. `runAgent` shows a
  // tool call's whole input only after the response has ended, so such a call proves that it has.
  const hasWholeCall = unfinishedStep?.some((part) => ai.isToolUIPart(part) && !isStreaming(part));
  const abortedStep = hasWholeCall ? undefined : unfinishedStep;
  return steps.flatMap((step) => repairStep(step, step === abortedStep));
}

/**
 * Repairs the assistant's messages before the last user message, for sending them to a model. Any
 * program may have saved them, so they cannot be assumed to be valid.
 */
export function repairHistory(messages: readonly ai.UIMessage[]): ai.UIMessage[] {
  const lastUserIndex = messages.findLastIndex((message) => message?.role === "user");
  return messages.map((message, index) => {
    const isAnswer = index < lastUserIndex && message?.role === "assistant";
    if (!isAnswer || !Array.isArray(message.parts)) return message;
    const steps = stepsOf(message.parts).map((step) => repairStep(step, looksAborted(step)));
    return { ...message, parts: steps.flatMap(withoutPlainReasoning) };
  });
}

function stepsOf(parts: readonly Part[]): Part[][] {
  const steps: Part[][] = [[]];
  for (const part of parts) {
    if (part.type === "step-start") steps.push([]);
    steps.at(-1)?.push(part);
  }
  return steps;
}

/** Repairs one step. If its response was aborted, all of its parts count as flawed. */
function repairStep(step: readonly Part[], isAborted: boolean): Part[] {
  const flaw = isAborted ? 0 : firstFlaw(step);
  const usesItems = step.some(hasItemId);
  const lastCall = step.findLastIndex(isAppToolCall);
  return step.flatMap((part, index) => {
    const mayCarrySignature = !usesItems && index < lastCall && !isUnfinished(part);
    if (index >= flaw && !mayCarrySignature) return withoutProviderRefs(part);
    return isAppToolCall(part) ? withResult(part as ToolPart) : part;
  });
}

/**
 * The index of the first part that cannot be kept as it is; the step's length if all can. That is
 * the first unfinished part, or earlier reasoning that no finished output follows.
 */
function firstFlaw(step: readonly Part[]): number {
  const unfinished = step.findIndex(isUnfinished);
  const before = unfinished < 0 ? step : step.slice(0, unfinished);
  const last = before.findLastIndex(isOutput);
  const reasoning = before.findIndex(({ type }, index) => index > last && type === "reasoning");
  return reasoning < 0 ? before.length : reasoning;
}

/** Removes what ties a part to the provider's response. Drops it if nothing useful is left. */
function withoutProviderRefs(part: Part): Part[] {
  if (part.type === "text" || part.type === "reasoning") {
    return part.text.trim() ? [{ type: part.type, text: part.text, state: "done" }] : [];
  }
  if (part.type === "custom" || part.type === "reasoning-file") return [];
  if (!ai.isToolUIPart(part)) return [part];
  if (!isAppToolCall(part)) return [];
  const call = withResult(part);
  const callProviderMetadata = withoutItemId(call.callProviderMetadata);
  const resultProviderMetadata = withoutItemId(Object(call).resultProviderMetadata);
  return [{ ...call, callProviderMetadata, resultProviderMetadata } as Part];
}

function withResult(call: ToolPart): ToolPart {
  if (hasResult(call)) return call;
  const dropped = { approval: undefined, output: undefined, preliminary: undefined };
  const failed = { ...call, ...dropped, state: "output-error", errorText: NO_RESULT };
  return failed as unknown as ToolPart;
}

/**
 * Guesses whether a saved step comes from an aborted response. compat(data): 0.5.0 saved such a
 * step with its item ids, except in its last text.
 */
function looksAborted(step: readonly Part[]): boolean {
  if (!step.some(hasItemId) || step.some(ai.isToolUIPart)) return false;
  const last = step.findLast(({ type }) => type === "text" || type === "reasoning");
  return last?.type === "reasoning" || (last !== undefined && !hasItemId(last));
}

/**
 * Drops the reasoning that {@link withoutProviderRefs} has reduced to bare text, unless the step
 * calls one of the app's tools. That text is saved for people, and providers would warn of it in
 * each request.
 */
function withoutPlainReasoning(step: Part[]): Part[] {
  if (step.some(isAppToolCall)) return step;
  return step.filter((part) => part.type !== "reasoning" || part.id || part.providerMetadata);
}

function isStreaming(part: Part): boolean {
  return "state" in part && (part.state === "streaming" || part.state === "input-streaming");
}

function isUnfinished(part: Part): boolean {
  if (isStreaming(part)) return true;
  return ai.isToolUIPart(part) && part.providerExecuted === true && !hasResult(part);
}

function hasResult(call: ToolPart): boolean {
  if (call.state === "output-available") return !call.preliminary;
  return call.state.startsWith("output-");
}

/** Whether a part is a complete call of one of the app's tools, not of the provider's. */
function isAppToolCall(part: Part): boolean {
  return ai.isToolUIPart(part) && !part.providerExecuted && !isStreaming(part);
}

/** Whether a part is an output that reasoning can lead to: text, a file or a tool call. */
function isOutput(part: Part): boolean {
  if (part.type === "text") return part.text.trim() !== "";
  return part.type === "file" || ai.isToolUIPart(part);
}

/** Whether a provider would send the part as a reference to an item that it has stored. */
function hasItemId(part: Part): boolean {
  const { providerMetadata, callProviderMetadata } = Object(part);
  const byProvider = providerMetadata ?? callProviderMetadata ?? {};
  return Object.values(byProvider).some((fields) => Object(fields).itemId);
}

function withoutItemId(metadata: ai.ProviderMetadata | undefined): ai.ProviderMetadata | undefined {
  if (!metadata) return undefined;
  const entries = Object.entries(metadata).map(([provider, { itemId: _itemId, ...fields }]) => [
    provider,
    fields,
  ]);
  return Object.fromEntries(entries);
}
