/**
 * Makes the AI SDK use the recorded form of each tool call in `runAgent`, instead of parsing the
 * call again. A replay must treat a call as the first run did, even if a deploy has since changed
 * or removed the tool.
 *
 * The SDK has no way to accept a call that is already parsed. But it calls `repairToolCall` for a
 * call that it cannot parse, so we use that hook:
 *
 * 1. `add` replaces the call's input by a placeholder that is not JSON, such as `call 0`.
 * 2. The SDK fails to parse it, and calls our `repairToolCall`, which is `#swapBack`.
 * 3. That returns the real input text. It also replaces the tool by a stand-in that has the
 *    recorded settings and no schema, and sets the tool's refiner (the SDK's hook that may change a
 *    parsed input) to return the recorded input, or to throw the recorded error.
 */

import { type RepairRequest, repairCall } from "./repair-call.ts";
import type { ai, ModelPart, SdkPart } from "./sdk.ts";
import { type ToolCall, toolNamed } from "./tool-call.ts";
import { durableExecute, durableTools } from "./tool-steps.ts";
import type { Turn } from "./turn.ts";

/** For `defineProperty`. Plain assignment would fail for a tool that a model calls `__proto__`. */
const AS_IF_ASSIGNED = { writable: true, enumerable: true, configurable: true };

/** The tools of one turn, as the SDK sees them. */
export class RecordedTools {
  readonly #turn: Turn;
  /** The tools of the current code, wrapped so that they run as steps. */
  readonly #currentTools: ai.ToolSet;
  /**
   * The tools and refiners that the SDK is given. It keeps these two objects and looks an entry up
   * whenever it needs one, so changes to them take effect.
   */
  readonly #sdkTools: ai.ToolSet = Object.create(null);
  readonly #refiners: Record<string, () => Promise<unknown>> = Object.create(null);
  /** The calls of the last response, by their placeholders. */
  readonly #calls = new Map<string, ToolCall>();
  /** By tool call id, the recorded tool for the chat; two if a repair has chosen another. */
  readonly #chatTools = new Map<string, ai.ToolSet>();

  constructor(turn: Turn) {
    this.#turn = turn;
    this.#currentTools = durableTools(turn);
    this.reset();
  }

  get settings(): object {
    const swapBack = (request: RepairRequest) => this.#swapBack(request);
    return {
      tools: this.#sdkTools,
      experimental_refineToolInput: this.#refiners,
      repairToolCall: swapBack,
      // Its only name before ai 7.0.20.
      experimental_repairToolCall: swapBack,
    };
  }

  /** Goes back to the tools of the current code, for the next model call. */
  reset(): void {
    for (const name of Object.keys(this.#sdkTools)) delete this.#sdkTools[name];
    for (const name of Object.keys(this.#refiners)) delete this.#refiners[name];
    Object.assign(this.#sdkTools, this.#currentTools);
    Object.assign(this.#refiners, this.#turn.settings.experimental_refineToolInput);
    this.#calls.clear();
  }

  /** Registers a call, and returns its part with the placeholder as input. */
  add(call: ToolCall): ModelPart {
    const input = `call ${this.#calls.size}`;
    this.#calls.set(input, call);
    this.#rememberTool(call);
    return { ...call.part, input };
  }

  /**
   * Prepares an event of the SDK's stream for the chat, so that it looks as it did in the first
   * run. Returns the part, and the tools whose titles and metadata apply to it.
   */
  forChat(part: SdkPart): { part: SdkPart; tools: ai.ToolSet } {
    const id = part.type === "tool-input-start" ? part.id : Object(part).toolCallId;
    const tools = this.#chatTools.get(id) ?? this.#turn.settings.tools ?? {};
    if (part.type !== "tool-input-start") return { part, tools };
    // The SDK has added these fields from the current tool, which may have changed.
    const { title: _title, toolMetadata: _metadata, dynamic, ...live } = part;
    return { part: { ...live, ...(part.providerExecuted && dynamic && { dynamic }) }, tools };
  }

  #rememberTool({ part, record }: ToolCall): void {
    const tools = this.#chatTools.get(part.toolCallId) ?? Object.create(null);
    this.#chatTools.set(part.toolCallId, Object.assign(tools, { [part.toolName]: record.tool }));
  }

  /** Finds a call by its placeholder, and returns it with its real input. */
  async #swapBack(request: RepairRequest) {
    const turn = this.#turn;
    const original = this.#calls.get(request.toolCall.input) as ToolCall;
    // The SDK shows an invalid call with the input from this object, so remove the placeholder.
    request.toolCall.input = original.part.input;
    this.#installStandIn(original, request.tools);
    const { repairs: needsRepair } = original.record;
    const call = needsRepair ? await repairCall(turn, original, request) : original;
    if (call.record.error) {
      // `{}` gets past the SDK's parser, so that the refiner can throw.
      this.#refiners[original.part.toolName] = async () => Promise.reject(await call.error());
      return { ...original.part, input: "{}" };
    }
    if (turn.settings.experimental_toolCallers) await requireTool(turn, call);
    await call.preparseTaskInput();
    this.#registerValid(call, request.tools);
    return call.part;
  }

  #registerValid(call: ToolCall, responseTools: ai.ToolSet): void {
    // A repair may have chosen another tool than the one that is installed already.
    this.#installStandIn(call, responseTools);
    this.#rememberTool(call);
    const info = this.#turn.toolCalls.get(call.part.toolCallId);
    if (info) info.validCall = call;
    this.#refiners[call.part.toolName] = () => call.recordedInput();
  }

  /**
   * The stand-in goes into `responseTools`, the SDK's copy of the tools for this response, and into
   * `#sdkTools`, with which the SDK runs calls after their approval.
   */
  #installStandIn({ part: { toolName }, record }: ToolCall, responseTools: ai.ToolSet): void {
    for (const tools of [this.#sdkTools, responseTools]) {
      // A valid call without a tool is for a dynamic tool of the provider, which is not in the set.
      if (!record.tool && !record.error) {
        delete tools[toolName];
        continue;
      }
      const { runs: executor, type, title, metadata, supportsDeferredResults } = record.tool ?? {};
      const current = toolNamed(tools, toolName) ?? toolNamed(this.#currentTools, toolName);
      const execute = executor && (current?.execute ?? durableExecute(this.#turn, toolName));
      const recorded = { type, title, metadata, supportsDeferredResults, execute };
      const value = { ...current, ...recorded, inputSchema: undefined };
      Object.defineProperty(tools, toolName, { value, ...AS_IF_ASSIGNED });
    }
  }
}

/**
 * Fails the turn if a called tool is gone. With `experimental_toolCallers`, the SDK runs a private
 * copy of the tools, into which no recorded tool can be installed.
 */
async function requireTool(turn: Turn, { setup, part, record }: ToolCall): Promise<void> {
  const { toolName } = part;
  const isActive = setup.activeTools.includes(toolName);
  if (!record.tool?.runs || (isActive && toolNamed(turn.settings.tools, toolName)?.execute)) return;
  const message =
    `The tool ${toolName} was called, but is no longer available. With experimental_toolCallers, ` +
    "keep it until the turn has ended.";
  await turn.fail(new Error(message));
}
