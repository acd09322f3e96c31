/** Makes each call of a model a step. The SDK gets a response only from the step's record. */

import { digestOf } from "../base/values/digest.ts";
import { systemRandom } from "../base/values/random.ts";
import { guardedTools } from "./approvals.ts";
import { tryModel } from "./model-try.ts";
import type { RecordedTools } from "./recorded-tools.ts";
import { streamOf } from "./response.ts";
import { ai, type Model, type ModelParams, type ModelPart } from "./sdk.ts";
import { type OutputRecord, parseOutput, restoreOutput } from "./structured-output.ts";
import { type Offer, ToolCall, type ToolCallRecord } from "./tool-call.ts";
import type { ToolCallFacts, Turn } from "./turn.ts";
import { unparsedCall } from "./unparsed-calls.ts";

/** The result of a model call's step. */
interface ResponseRecord {
  readonly parts: readonly ModelPart[];
  /** The ids of its approvals are derived from this. */
  readonly secret: string;
  readonly guarded: ToolCallFacts["guarded"];
  /** One for each of its tool calls. compat(data): 0.5.0 has not recorded them. */
  readonly calls?: readonly ToolCallRecord[];
  readonly output?: OutputRecord;
}

const RETRIES_DEFAULT = 4;
/** The SDK's own backoff, so that a given `maxRetries` outlasts the same outage as in the SDK. */
const PAUSES = { delay: "2s", jitter: "none" } as const;
const CHARACTERS_PER_TOKEN = 4;
const ANSWER_TOKENS = 1_000;
const FILE_TOKENS = 1_500;

/** The model calls of one turn. */
export class ModelSteps {
  readonly #turn: Turn;
  readonly #tools: RecordedTools;
  #count = 0;
  /** The output of the last response, and its value if that step has just run. */
  #output: { record: OutputRecord | undefined; value: unknown } | undefined;
  /** How much of the prompt is measured, so that a replay reads each message once. */
  #measured = { messages: 0, tokens: 0 };

  constructor(turn: Turn, tools: RecordedTools) {
    this.#turn = turn;
    this.#tools = tools;
  }

  /** The structured output of the last response. `parse` applies the current schema. */
  async output(
    last: ai.StepResult<ai.ToolSet>,
    parse: () => PromiseLike<unknown>,
  ): Promise<unknown> {
    const { record, value } = this.#output ?? {};
    if (!record) return parse();
    return restoreOutput(record, last, async () => value ?? parse());
  }

  /** Wraps a model so that each of its calls is a step. */
  durable(given: ai.LanguageModel): Model {
    const provider = globalThis.AI_SDK_DEFAULT_PROVIDER ?? ai.gateway;
    const model = ai.wrapLanguageModel({
      model: typeof given === "string" ? provider.languageModel(given) : given,
      middleware: this.#turn.stream === false ? ai.simulateStreamingMiddleware() : [],
    });
    return ai.wrapLanguageModel({
      model,
      middleware: {
        wrapStream: ({ params }) => this.#turn.unlessFailed(() => this.#step(model, params)),
      },
    });
  }

  async #step(model: Model, params: ModelParams) {
    const turn = this.#turn;
    const { maxRetries = RETRIES_DEFAULT, timeout: limits } = turn.call;
    const { retry = { ...PAUSES, attempts: maxRetries + 1 }, estimate = this.#estimate(params) } =
      turn.options;
    const timeout = typeof limits === "object" ? (limits.stepMs ?? limits.totalMs) : limits;
    this.#count += 1;
    const offer = { settings: turn.call, names: params.tools?.map(({ name }) => name) ?? [] };
    let fresh: Awaited<ReturnType<typeof parseResponse>> | undefined;
    const recorded: unknown = await turn.ctx.step(
      turn.name("model", this.#count),
      async (step): Promise<unknown> => {
        fresh = await parseResponse(offer, await tryModel(turn, { model, params, estimate }, step));
        return {
          parts: fresh.parts,
          secret: systemRandom.hex(16),
          guarded: guardedTools(turn.call),
          calls: fresh.calls.map(({ record }) => record),
          ...(fresh.output && { output: fresh.output.record }),
        };
      },
      { retry, cost: estimate, largeResult: true, ...(timeout !== undefined && { timeout }) },
    );
    const { parts, secret, guarded, calls, output } = recorded as ResponseRecord;
    for (const part of parts) {
      if (part.type !== "tool-call" && part.type !== "tool-approval-request") continue;
      // A provider that asks for approval must get its own id back.
      const approvalId =
        part.type === "tool-call" ? digestOf([secret, part.toolCallId]) : part.approvalId;
      turn.toolCalls.set(part.toolCallId, { approvalId, guarded });
    }
    this.#output = { record: output, value: fresh?.output?.value };
    return { stream: streamOf(await this.#forSdk(offer, parts, calls, fresh?.calls)) };
  }

  async #forSdk(
    offer: Offer,
    parts: readonly ModelPart[],
    records: readonly ToolCallRecord[] = [],
    fresh: readonly ToolCall[] = [],
  ): Promise<ModelPart[]> {
    const given = [...parts];
    let count = 0;
    for (const [at, part] of parts.entries()) {
      if (part.type !== "tool-call") continue;
      const record = records[count];
      const call = record
        ? ToolCall.recorded(offer, part, record, fresh[count])
        : await unparsedCall(this.#turn, offer, part, "model");
      given[at] = this.#tools.add(call);
      count += 1;
    }
    return given;
  }

  #estimate({ prompt, tools, maxOutputTokens = ANSWER_TOKENS }: ModelParams): number {
    const isLonger = this.#measured.messages > 0 && prompt.length > this.#measured.messages;
    const { messages, tokens } = isLonger
      ? this.#measured
      : { messages: 0, tokens: tokensOf(tools) };
    this.#measured = { messages: prompt.length, tokens: tokens + tokensOf(prompt.slice(messages)) };
    return this.#measured.tokens + maxOutputTokens;
  }
}

/** Parses the tool calls and the output of a new response. */
async function parseResponse(offer: Offer, response: readonly ModelPart[]) {
  const parts: ModelPart[] = [];
  const calls: ToolCall[] = [];
  for (const part of response) {
    const call = part.type === "tool-call" ? await ToolCall.parse(offer, part) : undefined;
    if (call) calls.push(call);
    parts.push(call?.part ?? part);
  }
  return { parts, calls, output: await parseOutput(offer.settings, parts) };
}

/** A file costs far less than its bytes would as text. */
function tokensOf(value: unknown = []): number {
  let files = 0;
  const json = JSON.stringify(value, (_key, each) => {
    if (each?.type !== "file") return each;
    files += 1;
    return null;
  });
  return Math.ceil(json.length / CHARACTERS_PER_TOKEN) + files * FILE_TOKENS;
}
