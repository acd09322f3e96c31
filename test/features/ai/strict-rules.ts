/**
 * What the providers are reported to refuse in a history. Each function returns the reason, if any.
 * See the issues 7099, 8811 and 8865 of github.com/vercel/ai.
 */
import { type Item, isCall, THOUGHT } from "./strict-formats.ts";

type Fields = Record<string, string | undefined>;

/** The parts of a request that the rules read. */
export interface Body {
  readonly store?: boolean;
  readonly input: Fields[];
  readonly messages: { role: string; content: unknown; tool_calls?: Fields[] }[];
}

/** The responses that the provider has finished. */
type Finished = readonly (readonly Item[])[];

const isReasoning = (item?: Item) => item?.kind === "reasoning" || item?.kind === "secret";
const differ = (one: unknown[], other: unknown[]) => String(one.sort()) !== String(other.sort());

function responses({ input, store = true }: Body, finished: Finished): string | undefined {
  const has = (item: Item) =>
    input.some(({ id, call_id }) =>
      isCall(item) ? call_id === `call_${item.id}` : id === item.id,
    );
  for (const { id, type, encrypted_content } of input) {
    if (id === undefined) continue;
    const items = finished.find((each) => each.some((item) => item.id === id));
    const isInline = type !== "item_reference" && (type !== "reasoning" || encrypted_content);
    if (!items || !(store || isInline)) return `Item with id '${id}' not found.`;
    const index = items.findIndex((item) => item.id === id);
    const [before, next] = [items[index - 1], items[index + 1]];
    // Without `store`, the SDK sends a message without its id.
    const isFollowed = next && (has(next) || (!store && next.kind === "text"));
    if (isReasoning(items[index]) && !isFollowed) {
      return `Item '${id}' of type 'reasoning' was provided without its required following item.`;
    }
    if (before && isReasoning(before) && !has(before)) {
      return `Item '${id}' was provided without its required 'reasoning' item.`;
    }
  }
  const all = (type: string, field: string) =>
    input.filter((item) => item.type === type).map((item) => item[field]);
  if (differ(all("function_call", "call_id"), all("function_call_output", "call_id"))) {
    return "No tool output found for function call.";
  }
  const asked = finished.flat().filter((item) => item.kind === "mcp" && has(item));
  const ids = asked.map(({ id }) => id);
  if (differ(ids, all("mcp_approval_response", "approval_request_id"))) {
    return "MCP approval requests do not have an approval.";
  }
  return undefined;
}

function anthropic({ messages }: Body, finished: Finished): string | undefined {
  for (const [index, { role, content }] of messages.entries()) {
    if (role !== "assistant") continue;
    const blocks = content as Fields[];
    const all = (type: string, field: string, from = blocks) =>
      from.filter((block) => block.type === type).map((block) => block[field]);
    if (blocks.length === 0) return "All messages must have non-empty content.";
    if (blocks.at(-1)?.type?.endsWith("thinking")) return "The final block cannot be `thinking`.";
    if (all("text", "text").some((text) => !text?.trim())) {
      return "Text content blocks must contain non-whitespace text.";
    }
    if (all("thinking", "thinking").some((text) => text !== THOUGHT)) return "Invalid signature.";
    if (differ(all("server_tool_use", "id"), all("web_search_tool_result", "tool_use_id"))) {
      return "A server tool use was found without a corresponding result block.";
    }
    const calls = all("tool_use", "id");
    const next = (messages[index + 1]?.content ?? []) as Fields[];
    if (differ(calls, all("tool_result", "tool_use_id", next))) {
      return "`tool_use` ids were found without `tool_result` blocks immediately after.";
    }
    const items = finished.find((each) => each.some(({ id }) => calls.includes(id))) ?? [];
    const sent = [...all("thinking", "signature"), ...all("redacted_thinking", "data")];
    if (items.some((item) => isReasoning(item) && !sent.includes(item.id))) {
      return "Expected `thinking` or `redacted_thinking`, but found `tool_use`.";
    }
  }
  return undefined;
}

function chat({ messages }: Body): string | undefined {
  const calls = messages.flatMap(({ tool_calls = [] }) => tool_calls.map(({ id }) => id));
  const results = messages.flatMap((message) => Object(message).tool_call_id ?? []);
  if (differ(calls, results)) return "'tool_calls' must be followed by tool messages.";
  const isEmpty = messages.some(({ content, tool_calls }) => content === null && !tool_calls);
  return isEmpty ? "Invalid value for 'content': expected a string, got null." : undefined;
}

export const RULES = { chat, responses, anthropic };
