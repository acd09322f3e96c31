/**
 * Makes each call of a language model in `runAgent` a workflow step.
 *
 * The AI SDK gets a wrapped model. When the SDK calls it:
 *
 * 1. A step calls the real model, streams the response to browsers, parses its tool calls and
 *    structured output, and records all that as its result. A replay skips this.
 * 2. The recorded response is handed to the SDK as if the provider were streaming it.
 *
 * So the SDK only ever sees recorded responses, and behaves alike in the first run and in a replay.
 */

import { digestOf } from "../base/values/digest.ts";
import { systemRandom } from "../base/values/random.ts";
import { guardedTools } from "./approvals.ts";
import { reconstructLegacyCall } from "./legacy-calls.ts";
import { tryModel } from "./model-try.ts";
import type { RecordedTools } from "./recorded-tools.ts";
import { streamOf } from "./response.ts";
import { ai, type Model, type ModelParams, type ModelPart } from "./sdk.ts";
import { type OutputRecord, parseOutput, restoreOutput } from "./structured-output.ts";
import { ToolCall, type ToolCallRecord, type ToolSetup } from "./tool-call.ts";
import type { ToolCallInfo, Turn } from "./turn.ts";

/** The result of a model call's step. */
interface ResponseRecord {
  readonly parts: readonly ModelPart[];
  /** A random value from which the approval ids of the response's tool calls are derived. */
  readonly secret: string;
  /** The tools that had an approval policy when the response was recorded. */
  readonly guarded: ToolCallInfo["guarded"];
  /** The parsed form of each tool call, in order. compat(data): 0.5.0 did not record this. */
  readonly calls?: readonly ToolCallRecord[];
  /** The parsed structured output, if the user asked for one and this is the final response. */
  readonly output?: OutputRecord;
}

const RETRIES_DEFAULT = 4;
/** The SDK's own backoff, so that a given `maxRetries` outlasts the same outage as in the SDK. */
const BACKOFF = { delay: "2s", jitter: "none" } as const;
/** Rules of thumb for estimating the tokens of a call before the provider reports them. */
const CHARACTERS_PER_TOKEN = 4;
const ANSWER_TOKENS = 1_000;
const FILE_TOKENS = 1_500;

/** The model calls of one turn. */
export class ModelSteps {
  readonly #turn: Turn;
  readonly #tools: RecordedTools;
  /** The number of model calls so far, which goes into each step's name. */
  #callCount = 0;
  /**
   * The structured output of the last response. `value` is set only if the step has just run, and
   * not in a replay.
   */
  #output: { record: OutputRecord | undefined; value: unknown } | undefined;
  /**
   * How many messages of the prompt `#estimate` has measured, and their tokens. The prompt grows
   * with each call, so only the new messages need to be read.
   */
  #measured = { messages: 0, tokens: 0 };

  constructor(turn: Turn, tools: RecordedTools) {
    this.#turn = turn;
    this.#tools = tools;
  }

  /**
   * Returns the structured output of the last response, as it was recorded. `parse` applies the
   * current schema to the response's text, and is the fallback if nothing was recorded.
   */
  async output(
    last: ai.StepResult<ai.ToolSet>,
    parse: () => PromiseLike<unknown>,
  ): Promise<unknown> {
    const { record, value } = this.#output ?? {};
    if (!record) return parse();
    return restoreOutput(record, last, async () => value ?? parse());
  }

  /** Wraps a model so that each of its calls is a step. */
  durable(chosen: ai.LanguageModel): Model {
    const provider = globalThis.AI_SDK_DEFAULT_PROVIDER ?? ai.gateway;
    const model = ai.wrapLanguageModel({
      model: typeof chosen === "string" ? provider.languageModel(chosen) : chosen,
      // With `stream: false`, the provider is called without streaming.
      middleware: this.#turn.stream === false ? ai.simulateStreamingMiddleware() : [],
    });
    return ai.wrapLanguageModel({
      model,
      middleware: {
        wrapStream: ({ params }) => this.#turn.unlessFailed(() => this.#step(model, params)),
      },
    });
  }

  /** Runs or replays one model call, and returns its recorded response as a stream. */
  async #step(model: Model, params: ModelParams) {
    const turn = this.#turn;
    const { maxRetries = RETRIES_DEFAULT, timeout: limits } = turn.settings;
    const { retry: policy = BACKOFF, estimate = this.#estimate(params) } = turn.options;
    // `ctx.step` refuses a policy that is no object.
    const lacksAttempts = typeof policy === "object" && Object(policy).attempts === undefined;
    const retry = lacksAttempts ? { ...policy, attempts: maxRetries + 1 } : policy;
    const timeout = typeof limits === "object" ? (limits.stepMs ?? limits.totalMs) : limits;
    this.#callCount += 1;
    const setup = {
      settings: turn.settings,
      activeTools: params.tools?.map(({ name }) => name) ?? [],
    };
    // Set only if the step runs now. It saves parsing the response a second time.
    let justParsed: Awaited<ReturnType<typeof parseResponse>> | undefined;
    const recorded: unknown = await turn.ctx.step(
      turn.stepName("model", this.#callCount),
      async (step): Promise<unknown> => {
        const response = await tryModel(turn, { model, params, estimate }, step);
        justParsed = await parseResponse(setup, response);
        return {
          parts: justParsed.parts,
          secret: systemRandom.hex(16),
          guarded: guardedTools(turn.settings),
          calls: justParsed.calls.map(({ record }) => record),
          ...(justParsed.output && { output: justParsed.output.record }),
        };
      },
      { retry, cost: estimate, largeResult: true, ...(timeout !== undefined && { timeout }) },
    );
    const { parts, secret, guarded, calls, output } = recorded as ResponseRecord;
    for (const part of parts) {
      if (part.type !== "tool-call" && part.type !== "tool-approval-request") continue;
      // We derive the approval id of a tool call from the record, so it is the same in each replay.
      // A provider that asks for approval itself must get its own id back.
      const approvalId =
        part.type === "tool-call" ? digestOf([secret, part.toolCallId]) : part.approvalId;
      turn.toolCalls.set(part.toolCallId, { approvalId, guarded });
    }
    this.#output = { record: output, value: justParsed?.output?.value };
    return { stream: streamOf(await this.#forSdk(setup, parts, calls, justParsed?.calls)) };
  }

  /**
   * Prepares the recorded parts for the SDK. Each tool call is registered with `RecordedTools`,
   * which makes the SDK use the recorded input instead of parsing it again. A call that has no
   * record is reconstructed by `reconstructLegacyCall`.
   */
  async #forSdk(
    setup: ToolSetup,
    parts: readonly ModelPart[],
    records: readonly ToolCallRecord[] = [],
    justParsed: readonly ToolCall[] = [],
  ): Promise<ModelPart[]> {
    const sdkParts = [...parts];
    let callIndex = 0;
    for (const [index, part] of parts.entries()) {
      if (part.type !== "tool-call") continue;
      const record = records[callIndex];
      const call = record
        ? ToolCall.fromRecord(setup, part, record, justParsed[callIndex])
        : await reconstructLegacyCall(this.#turn, setup, part, "model");
      sdkParts[index] = this.#tools.add(call);
      callIndex += 1;
    }
    return sdkParts;
  }

  /**
   * Estimates the tokens of a call's prompt, tools and answer. Token budgets are charged this
   * amount until the real usage is known.
   */
  #estimate({ prompt, tools, maxOutputTokens = ANSWER_TOKENS }: ModelParams): number {
    const isLonger = this.#measured.messages > 0 && prompt.length > this.#measured.messages;
    const { messages, tokens } = isLonger
      ? this.#measured
      : { messages: 0, tokens: tokensOf(tools) };
    this.#measured = { messages: prompt.length, tokens: tokens + tokensOf(prompt.slice(messages)) };
    return this.#measured.tokens + maxOutputTokens;
  }
}

async function parseResponse(setup: ToolSetup, response: readonly ModelPart[]) {
  const parts: ModelPart[] = [];
  const calls: ToolCall[] = [];
  for (const part of response) {
    const call = part.type === "tool-call" ? await ToolCall.fromModel(setup, part) : undefined;
    if (call) calls.push(call);
    parts.push(call?.part ?? part);
  }
  return { parts, calls, output: await parseOutput(setup.settings, parts) };
}

/**
 * Estimates tokens from the length of the JSON. A file counts as a fixed amount, because it costs
 * far less than its bytes would as text.
 */
function tokensOf(value: unknown = []): number {
  let files = 0;
  const json = JSON.stringify(value, (_key, each) => {
    if (each?.type !== "file") return each;
    files += 1;
    return null;
  });
  return Math.ceil(json.length / CHARACTERS_PER_TOKEN) + files * FILE_TOKENS;
}
