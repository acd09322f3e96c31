/** Responses with reasoning and server tools, as the events that each API streams. */
import { FORMATS } from "./mock-formats.ts";

/** An item of a response. `secret` is reasoning without text; `mcp` asks for an approval. */
export type Kind = "reasoning" | "secret" | "search" | "text" | "weather" | "mail" | "mcp";
export interface Item {
  readonly kind: Kind;
  readonly id: string;
}

const WORDS = ["\n\n", "Some ", "words."];
export const TEXT = WORDS.join("");
export const THOUGHT = "Let me think.";
const ARGUMENTS = ['{"to":', '"Ada"}'];
export const isCall = ({ kind }: Item) => kind === "weather" || kind === "mail";

function responsesItem({ kind, id }: Item): { item: object; events?: object[] } {
  if (kind === "reasoning" || kind === "secret") {
    const events = (kind === "secret" ? [] : [0, 1]).flatMap((summary_index) => [
      { type: "response.reasoning_summary_part.added", summary_index },
      { type: "response.reasoning_summary_text.delta", summary_index, delta: THOUGHT },
      { type: "response.reasoning_summary_part.done", summary_index },
    ]);
    return { item: { type: "reasoning", encrypted_content: `sealed ${id}` }, events };
  }
  if (kind === "text") {
    const events = WORDS.map((delta) => ({ type: "response.output_text.delta", delta }));
    return { item: { type: "message" }, events };
  }
  if (kind === "search") {
    return { item: { type: "web_search_call", action: { type: "search", query: "news" } } };
  }
  const call = { name: kind, arguments: ARGUMENTS.join("") };
  if (kind === "mcp") return { item: { type: "mcp_approval_request", server_label: "s", ...call } };
  const type = "response.function_call_arguments.delta";
  const events = ARGUMENTS.map((delta) => ({ type, delta }));
  return { item: { type: "function_call", call_id: `call_${id}`, ...call }, events };
}

function responses(items: readonly Item[]): object[] {
  const usage = { input_tokens: 1, output_tokens: 1 };
  return [
    { type: "response.created", response: { id: "response", created_at: 1, model: "mock" } },
    ...items.flatMap((each, output_index) => {
      const { item: fields, events = [] } = responsesItem(each);
      const item = { id: each.id, status: "completed", ...fields };
      return [
        { type: "response.output_item.added", output_index, item },
        ...events.map((event) => ({ ...event, item_id: each.id, output_index })),
        { type: "response.output_item.done", output_index, item },
      ];
    }),
    { type: "response.completed", response: { usage } },
  ];
}

/** Each block is its start, followed by its deltas. */
function anthropicBlocks({ kind, id }: Item): object[][] {
  const input = ARGUMENTS.map((partial_json) => ({ type: "input_json_delta", partial_json }));
  if (kind === "secret") return [[{ type: "redacted_thinking", data: id }]];
  if (kind === "reasoning") {
    const thinking = { type: "thinking_delta", thinking: THOUGHT };
    const signature = { type: "signature_delta", signature: id };
    return [[{ type: "thinking", thinking: "" }, thinking, signature]];
  }
  if (kind === "text") {
    return [[{ type: "text", text: "" }, ...WORDS.map((text) => ({ type: "text_delta", text }))]];
  }
  if (kind !== "search") return [[{ type: "tool_use", id, name: kind, input: {} }, ...input]];
  const query = { type: "input_json_delta", partial_json: '{"query":"news"}' };
  return [
    [{ type: "server_tool_use", id, name: "web_search", input: {} }, query],
    [{ type: "web_search_tool_result", tool_use_id: id, content: [] }],
  ];
}

function anthropic(items: readonly Item[]): object[] {
  const stop_reason = items.some(isCall) ? "tool_use" : "end_turn";
  return [
    { type: "message_start", message: { id: "message", usage: { input_tokens: 1 } } },
    ...items
      .flatMap(anthropicBlocks)
      .flatMap(([content_block, ...deltas], index) => [
        { type: "content_block_start", index, content_block },
        ...deltas.map((delta) => ({ type: "content_block_delta", index, delta })),
        { type: "content_block_stop", index },
      ]),
    { type: "message_delta", delta: { stop_reason }, usage: { output_tokens: 1 } },
    { type: "message_stop" },
  ];
}

/** This API has neither reasoning nor server tools. */
function chat(items: readonly Item[]): object[] {
  const input = ARGUMENTS.join("");
  const calls = items.filter(isCall).map(({ id, kind: name }) => ({ id, name, input }));
  const words = items.some(({ kind }) => kind === "text") ? WORDS : [];
  const finish = calls.length > 0 ? "tools" : "stop";
  const answer = { id: "answer", text: TEXT, words, calls, finish, usage: [1, 1] } as const;
  return [...FORMATS.chat.start(answer), ...FORMATS.chat.end(answer)];
}

export const EVENTS = { chat, responses, anthropic };
