/**
 * Makes the parts of a message valid input for the next turn, wherever its turn has ended.
 *
 * Providers refuse a tool call without a result, a reference to an item of a response that they did
 * not finish, reasoning without the item that followed it, and such an item without its reasoning.
 * So each step is kept as it is up to its first flaw. The rest keeps only what needs no provider.
 */

import { ai } from "./sdk.ts";

type Part = ai.UIMessage["parts"][number];
type ToolPart = ai.ToolUIPart | ai.DynamicToolUIPart;

const NO_RESULT = "The turn ended before this tool call had a result.";

/** The parts to save, given the chunks from which they were built. */
export function validParts(parts: readonly Part[], chunks: readonly { type: string }[]): Part[] {
  const count = (type: string) => chunks.filter((chunk) => chunk.type === type).length;
  const steps = stepsOf(parts);
  const open = count("finish-step") < count("start-step") ? steps.at(-1) : undefined;
  // A tool call is shown with its whole input only once its response is recorded.
  const isRecorded = open?.some((part) => ai.isToolUIPart(part) && !isStreaming(part));
  return steps.flatMap((step) => validStep(step, step === open && !isRecorded));
}

/** The history as a model gets it. Its earlier answers may have been saved by any program. */
export function validHistory(messages: readonly ai.UIMessage[]): ai.UIMessage[] {
  const question = messages.findLastIndex((message) => message?.role === "user");
  return messages.map((message, index) => {
    const isAnswer = index < question && message?.role === "assistant";
    if (!isAnswer || !Array.isArray(message.parts)) return message;
    const steps = stepsOf(message.parts).map((step) => validStep(step, looksAborted(step)));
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

function validStep(step: readonly Part[], isAborted: boolean): Part[] {
  const flaw = isAborted ? 0 : firstFlaw(step);
  // Without item ids, reasoning is kept up to the last tool call: a provider refuses the call
  // without the reasoning's signature, which refers to nothing that it has stored.
  const signed = step.some(hasItemId) ? -1 : step.findLastIndex(isOwnCall);
  return step.flatMap((part, index) => {
    const isKept = index < flaw || (index < signed && !isUnfinished(part));
    if (!isKept) return plain(part);
    return isOwnCall(part) ? withResult(part as ToolPart) : part;
  });
}

/** The index of the reasoning that leads to an unfinished part or to nothing, or of that part. */
function firstFlaw(step: readonly Part[]): number {
  const unfinished = step.findIndex(isUnfinished);
  const before = unfinished < 0 ? step : step.slice(0, unfinished);
  const last = before.findLastIndex(isOutput);
  const reasoning = before.findIndex(({ type }, index) => index > last && type === "reasoning");
  return reasoning < 0 ? before.length : reasoning;
}

/** The part without anything that ties it to the provider's response. */
function plain(part: Part): Part[] {
  if (part.type === "text" || part.type === "reasoning") {
    return part.text.trim() ? [{ type: part.type, text: part.text, state: "done" }] : [];
  }
  if (part.type === "custom" || part.type === "reasoning-file") return [];
  if (!ai.isToolUIPart(part)) return [part];
  if (!isOwnCall(part)) return [];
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

/** compat(data): 0.5.0 kept the item ids of an aborted response, except in its last text. */
function looksAborted(step: readonly Part[]): boolean {
  if (!step.some(hasItemId) || step.some(ai.isToolUIPart)) return false;
  const last = step.findLast(({ type }) => type === "text" || type === "reasoning");
  return last?.type === "reasoning" || (last !== undefined && !hasItemId(last));
}

/** What {@link plain} leaves of reasoning is for people. Providers would warn of it each time. */
function withoutPlainReasoning(step: Part[]): Part[] {
  if (step.some(isOwnCall)) return step;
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

/** Whether the model has finished a call of a tool that the provider does not run. */
function isOwnCall(part: Part): boolean {
  return ai.isToolUIPart(part) && !part.providerExecuted && !isStreaming(part);
}

/** Whether reasoning may lead to this part. */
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
