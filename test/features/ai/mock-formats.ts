/** An answer as each API sends it: as the events of a stream, or as one body. */

export interface Answer {
  readonly id: string;
  readonly text: string;
  readonly words: readonly string[];
  readonly calls: readonly { id: string; name: string; input: string }[];
  readonly finish: "stop" | "tools" | "length" | "content-filter";
  readonly usage: readonly [number, number] | undefined;
}

interface Format {
  /** The events up to the last word or tool call. */
  start(answer: Answer): object[];
  end(answer: Answer): object[];
  whole(answer: Answer): object;
  readonly error: object;
}

const CHAT_REASONS = {
  ...{ stop: "stop", tools: "tool_calls" },
  ...{ length: "length", "content-filter": "content_filter" },
};
const chatUsage = ({ usage }: Answer) =>
  usage && { prompt_tokens: usage[0], completion_tokens: usage[1] };
const chatCalls = ({ calls }: Answer) =>
  calls.map(({ id, name, input }, index) => ({
    ...{ index, id, type: "function" },
    function: { name, arguments: input },
  }));

const chat: Format = {
  start: (answer) =>
    [
      ...answer.words.map((content) => ({ content })),
      ...chatCalls(answer).map((call) => ({ tool_calls: [call] })),
    ].map((delta) => ({ id: answer.id, created: 1, choices: [{ index: 0, delta }] })),
  end: (answer) => [
    { choices: [{ index: 0, delta: {}, finish_reason: CHAT_REASONS[answer.finish] }] },
    { choices: [], usage: chatUsage(answer) },
  ],
  whole: (answer) => {
    const message = { role: "assistant", content: answer.text, tool_calls: chatCalls(answer) };
    const choices = [{ index: 0, message, finish_reason: CHAT_REASONS[answer.finish] }];
    return { id: answer.id, created: 1, choices, usage: chatUsage(answer) };
  },
  error: { error: { type: "server_error", message: "Overloaded" } },
};

const messageItem = ({ id, text }: Answer) => ({
  ...{ type: "message", role: "assistant", id: `msg_${id}` },
  content: [{ type: "output_text", text, annotations: [] }],
});
const callItems = ({ calls, id: answer }: Answer) =>
  calls.map(({ id, name, input }, index) => ({
    ...{ type: "function_call", id: `fc_${answer}_${index}`, status: "completed" },
    ...{ call_id: id, name, arguments: input },
  }));
const itemEvent = (what: string, output_index: number, item: object) => ({
  type: `response.output_item.${what}`,
  ...{ output_index, item },
});

function wholeResponse(answer: Answer) {
  const { id, text, finish, usage } = answer;
  const reasons: Partial<Record<Answer["finish"], string>> = {
    length: "max_output_tokens",
    "content-filter": "content_filter",
  };
  return {
    ...{ id, created_at: 1, model: "mock" },
    output: [...(text ? [messageItem(answer)] : []), ...callItems(answer)],
    incomplete_details: reasons[finish] && { reason: reasons[finish] },
    usage: usage && { input_tokens: usage[0], output_tokens: usage[1] },
  };
}

const responses: Format = {
  start: (answer) => [
    { type: "response.created", response: { id: answer.id, created_at: 1, model: "mock" } },
    ...(answer.text ? [itemEvent("added", 0, messageItem(answer))] : []),
    ...answer.words.map((delta) => ({
      type: "response.output_text.delta",
      ...{ item_id: `msg_${answer.id}`, output_index: 0, delta },
    })),
    ...callItems(answer).flatMap((item, index) => [
      itemEvent("added", index + 1, { ...item, arguments: "" }),
      itemEvent("done", index + 1, item),
    ]),
  ],
  end: (answer) => {
    const response = wholeResponse(answer);
    const type = response.incomplete_details ? "response.incomplete" : "response.completed";
    const done = answer.text ? [itemEvent("done", 0, messageItem(answer))] : [];
    return [...done, { type, response }];
  },
  whole: wholeResponse,
  error: {
    ...{ type: "error", sequence_number: 1 },
    error: { type: "server_error", code: "server_error", message: "Overloaded" },
  },
};

const ANTHROPIC_REASONS = {
  ...{ stop: "end_turn", tools: "tool_use" },
  ...{ length: "max_tokens", "content-filter": "refusal" },
};
const block = (index: number, content_block: object, deltas: readonly object[]) => [
  { type: "content_block_start", index, content_block },
  ...deltas.map((delta) => ({ type: "content_block_delta", index, delta })),
];
const blockStop = (index: number) => ({ type: "content_block_stop", index });

/** This API always has the fields of the usage, so "none" is 0. */
const anthropic: Format = {
  start: ({ id, text, words, calls, usage: [input_tokens] = [0, 0] }) => {
    const deltas = words.map((word) => ({ type: "text_delta", text: word }));
    const message = { id, model: "mock", role: "assistant", usage: { input_tokens } };
    return [
      { type: "message_start", message },
      ...(text ? block(0, { type: "text", text: "" }, deltas) : []),
      ...(text && calls.length > 0 ? [blockStop(0)] : []),
      ...calls.flatMap(({ input, ...call }, index) => [
        ...block(index + 1, { type: "tool_use", ...call, input: {} }, [
          { type: "input_json_delta", partial_json: input },
        ]),
        blockStop(index + 1),
      ]),
    ];
  },
  end: ({ text, calls, finish, usage: [, output_tokens] = [0, 0] }) => [
    ...(text && calls.length === 0 ? [blockStop(0)] : []),
    {
      type: "message_delta",
      delta: { stop_reason: ANTHROPIC_REASONS[finish] },
      usage: { output_tokens },
    },
    { type: "message_stop" },
  ],
  whole: ({ id, text, calls, finish, usage: [input_tokens, output_tokens] = [0, 0] }) => ({
    ...{ type: "message", id, model: "mock", stop_reason: ANTHROPIC_REASONS[finish] },
    content: [
      ...(text ? [{ type: "text", text }] : []),
      ...calls.map((call) => ({ type: "tool_use", ...call, input: JSON.parse(call.input) })),
    ],
    usage: { input_tokens, output_tokens },
  }),
  error: { type: "error", error: { type: "overloaded_error", message: "Overloaded" } },
};

export const FORMATS = { chat, responses, anthropic };
