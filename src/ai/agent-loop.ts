/**
 * The main loop of `runAgent`. It runs the AI SDK's `streamText`, which alternates between calling
 * the model and running the tools that the model asks for. The model and the tools are wrapped so
 * that each of their calls is a workflow step, which a replay does not repeat.
 *
 * A turn (one call of `runAgent`) normally needs one call of `streamText`. But `streamText` returns
 * when a tool needs a person's approval. The loop then waits for the answers, appends them to the
 * messages, and calls `streamText` again, which first runs the approved tools. If `stopWhen` is met
 * by then, the model must not be called afterwards. The SDK checks that only after a model call, so
 * our `prepareStep` ends that last call of `streamText` by throwing `SKIP_MODEL`.
 */

import { FinalError } from "../task/failure.ts";
import {
  type ApprovalRequest,
  answerTo,
  durablePolicy,
  requireAnswerable,
  stableApprovalId,
} from "./approvals.ts";
import { ModelSteps } from "./model-steps.ts";
import type { AgentResult } from "./options.ts";
import { RecordedTools } from "./recorded-tools.ts";
import { LIVE } from "./response.ts";
import { ai, jsonCopy, type SdkCall, type SdkPart } from "./sdk.ts";
import type { Turn } from "./turn.ts";
import { UiChunks } from "./ui-chunks.ts";

/** The SDK's step, not a workflow's: one response of the model with its tool results. */
type Step = ai.StepResult<ai.ToolSet>;
type StepRequest = Parameters<NonNullable<SdkCall["prepareStep"]>>[0];

const SKIP_MODEL = new Error("The stop condition is met.");

const NO_MESSAGES = "runAgent got no messages. Store the user's message before its turn starts.";

/**
 * Turns off the SDK settings that our workflow steps apply instead. The SDK would count replays and
 * waits in its timeouts, or would repeat work that is already recorded.
 */
const APPLIED_BY_STEPS = {
  maxRetries: 0,
  streamRetries: undefined,
  timeout: undefined,
  abortSignal: undefined,
  experimental_transform: undefined,
  experimental_toolApprovalSecret: undefined,
  onError: () => {},
};

/** Calls `streamText` as often as one turn needs, and collects the results. */
export class AgentLoop {
  /** The message so far, as events for browsers. Failed tries of a model call are left out. */
  readonly chunks: ai.UIMessageChunk[] = [];
  readonly #turn: Turn;
  readonly #tools: RecordedTools;
  readonly #models: ModelSteps;
  readonly #ui: UiChunks;
  /** The steps and response messages of the `streamText` calls that have ended. */
  readonly #steps: Step[] = [];
  readonly #responseMessages: ai.ModelMessage[] = [];
  /** By the SDK's id of an approval, which differs in each replay. */
  readonly #stableApprovalIds = new Map<string, string>();
  /**
   * The messages, instructions and contexts for the next call of `streamText`, including the
   * changes that the user's `prepareStep` has made.
   */
  #nextCall: Partial<StepRequest> & { messages: ai.ModelMessage[] };
  /** Whether this call of `streamText` only runs the approved tools. */
  #skipsModel = false;

  constructor(turn: Turn) {
    this.#turn = turn;
    this.#tools = new RecordedTools(turn);
    this.#models = new ModelSteps(turn, this.#tools);
    this.#ui = new UiChunks(turn);
    const { messages = [] } = turn.settings;
    this.#nextCall = { messages };
  }

  async run(): Promise<Omit<AgentResult<unknown>, "message">> {
    const turn = this.#turn;
    if (this.#nextCall.messages.length === 0) throw new FinalError(NO_MESSAGES);
    const settings = {
      ...turn.settings,
      ...APPLIED_BY_STEPS,
      ...this.#tools.settings,
      ...turn.browserCalls.settings,
      toolApproval: durablePolicy(turn),
      experimental_download: turn.downloads.noteUrls,
      prepareStep: (request: StepRequest) => this.#prepareStep(request),
      stopWhen: ({ steps }: { steps: Step[] }) =>
        this.#isStopConditionMet([...this.#steps, ...steps]),
    };
    await this.#show(this.#ui.start());
    for (;;) {
      const callbacks = turn.callbacks.settingsAfter(this.#steps);
      const call = { ...settings, ...this.#nextCall, ...callbacks };
      const result = ai.streamText(call as unknown as SdkCall);
      const requests = await this.#showStream(result.stream);
      // A call that was ended by `SKIP_MODEL` has no result; `#prepareStep` has saved its messages.
      if (!this.#skipsModel) {
        this.#steps.push(...(await result.steps));
        this.#responseMessages.push(...(await result.responseMessages));
      }
      const last = this.#steps.at(-1) as Step;
      await this.#show(this.#ui.finish(this.#steps));
      await turn.callbacks.allReturned;
      if (requests.length === 0 || !canResume(last, requests)) {
        const hasOutput = last.finishReason === "stop" && !this.#skipsModel;
        const output = hasOutput ? await this.#models.output(last, () => result.output) : undefined;
        const turnResult = this.#result(last, output);
        await turn.callbacks.callOnEnd(this.#steps, turnResult.responseMessages);
        return turnResult;
      }
      // The workflow sleeps here until each approval has been answered or has timed out.
      const content = await turn.ctx.all(requests.map((request) => this.#waitForAnswer(request)));
      const answers = { role: "tool", content } as const;
      this.#responseMessages.push(answers);
      this.#nextCall.messages = [...this.#nextCall.messages, ...last.response.messages, answers];
      this.#skipsModel = await this.#isStopConditionMet(this.#steps);
    }
  }

  /**
   * Our `prepareStep`, which the SDK calls before each model call. It calls the user's
   * `prepareStep` as if the whole turn were one call of `streamText`, and wraps the chosen model so
   * that its call becomes a workflow step.
   */
  async #prepareStep(request: StepRequest) {
    if (this.#skipsModel) {
      this.#responseMessages.push(...request.responseMessages);
      throw SKIP_MODEL;
    }
    await this.#turn.callbacks.allReturned;
    this.#tools.reset();
    const { prepareStep, messages: initialMessages } = this.#turn.settings;
    const steps = [...this.#steps, ...request.steps];
    const prepared = await prepareStep?.({
      ...request,
      steps,
      stepNumber: steps.length,
      initialMessages,
      initialInstructions: this.#turn.settings.instructions ?? this.#turn.settings.system,
      responseMessages: [...this.#responseMessages, ...request.responseMessages],
    } as StepRequest);
    this.#nextCall = {
      messages: prepared?.messages ?? request.messages,
      instructions: prepared?.instructions ?? prepared?.system ?? request.instructions,
      runtimeContext: prepared?.runtimeContext ?? request.runtimeContext,
      toolsContext: prepared?.toolsContext ?? request.toolsContext,
    };
    this.#turn.transcript.modelCalls = steps.length + 1;
    return { ...prepared, model: this.#models.durable(prepared?.model ?? request.model) };
  }

  /** Evaluates the user's `stopWhen`. The default stops after one step. */
  async #isStopConditionMet(steps: Step[]): Promise<boolean> {
    const conditions = [this.#turn.settings.stopWhen ?? ai.isStepCount(1)].flat();
    return (await Promise.all(conditions.map((isMet) => isMet({ steps })))).some(Boolean);
  }

  /** Shows the events of one `streamText` call. Resolves to the approvals that need a person. */
  async #showStream(parts: AsyncIterable<SdkPart>): Promise<ApprovalRequest[]> {
    const turn = this.#turn;
    const requests: ApprovalRequest[] = [];
    for await (let part of parts) {
      if (part.type === "error" && part.error !== SKIP_MODEL) throw part.error;
      // `run` shows its own `start` and `finish`.
      if (part.type === "error" || part.type === "start" || part.type === "finish") continue;
      if (part.type === "tool-approval-request" && !part.isAutomatic) {
        const needs = `The tool ${part.toolCall.toolName} needs approval`;
        requireAnswerable(turn, needs, "Require the approval for the taskTool instead.");
        requests.push(part);
      }
      if (part.type === "tool-approval-request" || part.type === "tool-approval-response") {
        const stableId = stableApprovalId(turn, part);
        this.#stableApprovalIds.set(part.approvalId, stableId);
        part = { ...part, approvalId: stableId };
      }
      const forChat = this.#tools.forChat(part);
      const chunk = this.#ui.of(forChat.part, forChat.tools);
      if (chunk) await this.#show(turn.browserCalls.withBrowserFlag(chunk));
      turn.browserCalls.trackProgress(part);
    }
    return requests;
  }

  /**
   * Adds a chunk to the message, and writes it to the task's stream. Chunks of a `LIVE` type, such
   * as text, are not written here, because the model's step wrote them as they arrived.
   */
  async #show(chunk: ai.UIMessageChunk): Promise<void> {
    this.chunks.push(chunk);
    if (!LIVE.test(chunk.type)) await this.#turn.unlessFailed(() => this.#turn.write(chunk));
  }

  /** Waits for the answer to one approval, shows it in the chat, and returns it for the SDK. */
  async #waitForAnswer(request: ApprovalRequest): Promise<ai.ToolApprovalResponse> {
    const { providerExecuted } = request.toolCall;
    const answer = await answerTo(this.#turn, request);
    const response = { type: "tool-approval-response", ...answer, providerExecuted };
    const stableId = stableApprovalId(this.#turn, request);
    await this.#show({ ...response, approvalId: stableId } as ai.UIMessageChunk);
    this.#turn.browserCalls.noteAnswer(request.toolCall.toolCallId);
    return { ...response, approvalId: request.approvalId } as ai.ToolApprovalResponse;
  }

  #result({ text, finishReason }: Step, output: unknown) {
    const sum = (count: keyof AgentResult["usage"]) =>
      this.#steps.reduce((total, { usage }) => total + (usage[count] ?? 0), 0);
    const responseMessages = jsonCopy(this.#responseMessages);
    for (const part of responseMessages.flatMap<unknown>(({ content }) => content).map(Object)) {
      part.approvalId &&= this.#stableApprovalIds.get(part.approvalId) ?? part.approvalId;
    }
    const [inputTokens, outputTokens] = [sum("inputTokens"), sum("outputTokens")];
    const usage = { inputTokens, outputTokens, totalTokens: sum("totalTokens") };
    return { text, output, finishReason, usage, responseMessages };
  }
}

/**
 * Whether the loop can call the model again once `requests` are answered. It cannot if the response
 * was cut short, or if a tool call would stay without a result because its tool has no `execute`.
 */
function canResume({ content, toolCalls, finishReason }: Step, requests: ApprovalRequest[]) {
  const handled = new Set(requests.map(({ toolCall }) => toolCall.toolCallId));
  for (const part of content) {
    if (part.type === "tool-result" || part.type === "tool-error") handled.add(part.toolCallId);
    if (part.type === "tool-approval-response" && !part.approved) {
      handled.add(part.toolCall.toolCallId);
    }
  }
  const isComplete = finishReason === "stop" || finishReason === "tool-calls";
  return (
    isComplete && toolCalls.every((call) => call.providerExecuted || handled.has(call.toolCallId))
  );
}
