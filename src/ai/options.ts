/**
 * The options and the result of `runAgent`, with the checks of its arguments. `sdkCallOf` converts
 * the forms in which a user may describe the call (a prompt, model messages, UI messages or a
 * `ToolLoopAgent`) into one argument for the AI SDK's `streamText`.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import { durationMs, TEN_YEARS_MS } from "../base/time/duration.ts";
import { requireInteger, requireKnownKeys, requireText, shown } from "../base/values/options.ts";
import { withoutHiddenMarks } from "../client/chat-parts.ts";
import type { Duration, StoredRetryOptions } from "../index.ts";
import { defineStream } from "../task/define/stream.ts";
import { repairHistory } from "./repair-message.ts";
import { ai, type SdkCall, validated } from "./sdk.ts";

/** Options of {@link runAgent}. */
export interface RunAgentOptions<Message extends ai.UIMessage = ai.UIMessage> {
  /** The prefix of its steps' names; each call in a workflow needs its own. Default `"agent"`. */
  readonly as?: string | undefined;
  /** The stream for live output. `false`: none, and the model does not stream. Default `"chat"`. */
  readonly stream?: string | false | undefined;
  /** The retry policy of each model call. Default: the call's `maxRetries`, else 5 attempts. */
  readonly retry?: StoredRetryOptions | undefined;
  /** The retry policy of each tool call, except for a `taskTool`. Default: no retry. */
  readonly toolRetry?: StoredRetryOptions | undefined;
  /** An approval without an answer is denied after this time. Default: no limit. */
  readonly approvalTimeout?: Duration | undefined;
  /** The tokens charged for a model call until its usage is known. Default: from its prompt. */
  readonly estimate?: number | undefined;
  /** The limit that a 429 or 503 with `Retry-After` pauses; see `FailureHints`. Default `true`. */
  readonly pausesLimit?: boolean | string | undefined;
  /**
   * Stores the assistant's message: as a step at the end, or as far as it got if the workflow is
   * cancelled or fails. It may be called again, so insert or replace by `message.id`.
   */
  readonly save?: ((message: Message) => unknown) | undefined;
  /**
   * Returns metadata for the message, as in the SDK's UI stream. It gets a response's parts once
   * that is recorded. A replay calls it again, but the values that were shown stay.
   */
  readonly messageMetadata?:
    | ((event: { part: ai.TextStreamPart<ai.ToolSet> }) => NoInfer<Message>["metadata"] | undefined)
    | undefined;
  /** `false`: pages get no reasoning, live or from the history; `save` does. Default `true`. */
  readonly sendReasoning?: boolean | undefined;
  /** `false`: the model's sources are neither shown nor saved. Default `true`. */
  readonly sendSources?: boolean | undefined;
  /** Returns the text to show and save for a tool's error. This turn's model gets the error. */
  readonly onError?: ((error: unknown) => string) | undefined;
  /** Whether `onError` or a fixed text replaces a tool's error. Default `true`. */
  readonly redactToolErrors?: boolean | undefined;
}

/** A prompt, or the conversation so far. */
export type AgentPrompt =
  | { readonly prompt: string | ai.ModelMessage[]; readonly messages?: undefined }
  | { readonly messages: ai.ModelMessage[] | ai.UIMessage[]; readonly prompt?: undefined };

/** The result of {@link runAgent}: plain data, which a handler may return. */
export interface AgentResult<Output = string, Message extends ai.UIMessage = ai.UIMessage> {
  /** The text of the model's last response. */
  readonly text: string;
  /** What the call's `output` has parsed; `undefined` unless `finishReason` is `"stop"`. */
  readonly output: Output | undefined;
  readonly finishReason: ai.FinishReason;
  /** The sum over all recorded responses. */
  readonly usage: { inputTokens: number; outputTokens: number; totalTokens: number };
  /** The messages to append to a history of model messages. */
  readonly responseMessages: ai.ModelMessage[];
  /** The message to append to a history of UI messages. */
  readonly message: Message;
}

const FUNCTIONS = ["save", "messageMetadata", "onError"] as const;
const FLAGS = ["sendReasoning", "sendSources", "redactToolErrors"] as const;
const OPTIONS = [
  "as",
  "stream",
  "retry",
  "toolRetry",
  "approvalTimeout",
  "estimate",
  "pausesLimit",
  ...FUNCTIONS,
  ...FLAGS,
];
const USE_SAVE = "Store the message with save, or pass this callback in the call.";
const ONE_MESSAGE = "Each call is one message; add to it with messageWriter.";
/** Options of the SDK's UI stream that `runAgent` does not support, with what to do instead. */
const REFUSED = {
  originalMessages: "Pass the history as messages in the call; save gets only the new message.",
  generateMessageId: "The id must be the same in each replay; read it from the message in save.",
  sendStart: ONE_MESSAGE,
  sendFinish: ONE_MESSAGE,
  onEnd: USE_SAVE,
  onFinish: USE_SAVE,
  onStepEnd: USE_SAVE,
  onStepFinish: USE_SAVE,
};
const AGENT_STEPS_DEFAULT = 20;
const CALLBACK = /^(experimental_)?on[A-Z]/;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed. */
export function checkOptions(options: RunAgentOptions): void {
  for (const [name, advice] of Object.entries(REFUSED)) {
    if (Object(options)[name] === undefined) continue;
    throw new InvalidOptionsError(`runAgent has no option ${name}. ${advice}`);
  }
  requireKnownKeys("runAgent", options, OPTIONS);
  const { as, stream, approvalTimeout, estimate, pausesLimit = true } = options;
  if (as !== undefined) requireText("as", as, 100);
  if (stream !== undefined && stream !== false) defineStream(stream);
  if (approvalTimeout !== undefined) {
    durationMs("approvalTimeout", approvalTimeout, 1, TEN_YEARS_MS);
  }
  if (estimate !== undefined) requireInteger("estimate", estimate, 0, 1e9);
  if (typeof pausesLimit !== "boolean") requireText("pausesLimit", pausesLimit, 200);
  for (const name of FUNCTIONS) requireType(name, options[name], "function");
  for (const name of FLAGS) requireType(name, options[name], "boolean");
}

function requireType(name: string, value: unknown, type: "function" | "boolean"): void {
  if (value === undefined || typeof value === type) return;
  throw new InvalidOptionsError(`${name} must be a ${type}; got ${shown(value)}.`);
}

/**
 * Builds the argument for `streamText` from the user's call. An `agent` is replaced by its
 * settings, and a prompt or UI messages are converted to model messages.
 */
export async function sdkCallOf(input: object): Promise<SdkCall & { messages: ai.ModelMessage[] }> {
  const call = "agent" in Object(input) ? await callOfAgent(input) : await withModelMessages(input);
  const { prompt, messages = prompt, ...settings } = call;
  if (!call.model || !messages || (prompt !== undefined && call.messages)) {
    throw new InvalidOptionsError(
      "runAgent needs a model or an agent, and either prompt or messages, as in " +
        'runAgent(ctx, { model, prompt: "Hello" }).',
    );
  }
  if (call.experimental_steering) {
    throw new InvalidOptionsError(
      "runAgent cannot replay experimental_steering. Remove it, and start a new turn instead.",
    );
  }
  if (typeof messages !== "string") return { ...settings, messages };
  return { ...settings, messages: [{ role: "user", content: messages }] };
}

/**
 * Copies the call. UI messages, which have `parts`, are converted to model messages. Before that,
 * etask's markers are removed from them, and unfinished answers are repaired.
 */
async function withModelMessages(input: object, tools = Object(input).tools): Promise<SdkCall> {
  const { messages } = Object(input);
  const isUi = Array.isArray(messages) && messages.some((message) => "parts" in Object(message));
  if (!isUi) return { ...input } as SdkCall;
  const history = repairHistory(messages.map(withoutHiddenMarks));
  return { ...input, messages: await ai.convertToModelMessages(history, { tools }) } as SdkCall;
}

/** Does what a `ToolLoopAgent` does before it calls `streamText`. */
async function callOfAgent(input: object): Promise<SdkCall> {
  requireKnownKeys("a call of an agent", input, ["agent", "prompt", "messages", "options"]);
  const { agent, options, ...prompt } = Object(input);
  if (!agent?.settings) {
    throw new InvalidOptionsError(`agent must be a ToolLoopAgent; got ${shown(agent)}.`);
  }
  const { settings } = agent;
  const call = {
    ...settings,
    stopWhen: settings.stopWhen ?? ai.isStepCount(AGENT_STEPS_DEFAULT),
    ...(await withModelMessages(prompt, settings.tools)),
    options: options === undefined ? options : await validated(settings.callOptionsSchema, options),
  };
  const callbacks = Object.entries(settings).filter(([name]) => CALLBACK.test(name));
  return { ...((await settings.prepareCall?.(call)) ?? call), ...Object.fromEntries(callbacks) };
}
