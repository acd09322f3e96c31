/**
 * Makes the AI SDK use the recorded form of each tool call in `runAgent`, instead of parsing the
 * call again. A replay must treat a call as the first run did, even if a deploy has since changed
 * or removed the tool.
 *
 * The SDK has no way to accept a call that is already parsed. But it calls `repairToolCall` for a
 * call that it cannot parse, so we use that hook:
 *
 * 1. `add` replaces the call's input by a placeholder that is not JSON, such as `call 0`.
 * 2. The SDK fails to parse it, and calls our `repairToolCall`, which is `#resolve`.
 * 3. `#resolve` restores the input text, and installs a tool that has the recorded settings and no
 *    schema. It also installs a refiner (the SDK's hook that may change a parsed input), which
 *    returns the recorded input or throws the recorded error.
 *
 * A "part" is one event of a model's or the SDK's stream. A turn is one call of `runAgent`.
 */

import type { ai, ModelPart, SdkPart } from "./sdk.ts";
import { type ToolCall, toolNamed } from "./tool-call.ts";
import { durableExecute, durableTools, type RepairRequest, repaired } from "./tool-steps.ts";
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
  readonly #tools: ai.ToolSet = Object.create(null);
  readonly #refiners: Record<string, () => Promise<unknown>> = Object.create(null);
  /** The calls of the last response, by their placeholders. */
  readonly #calls = new Map<string, ToolCall>();
  /**
   * By tool call id: the recorded settings of its tool, with which the chat shows the call. If a
   * repair has chosen another tool, the set has both.
   */
  readonly #shown = new Map<string, ai.ToolSet>();

  constructor(turn: Turn) {
    this.#turn = turn;
    this.#currentTools = durableTools(turn);
    this.reset();
  }

  /** The settings for the SDK's calls. */
  get settings(): object {
    const resolve = (request: RepairRequest) => this.#resolve(request);
    return {
      tools: this.#tools,
      experimental_refineToolInput: this.#refiners,
      repairToolCall: resolve,
      // Its only name before ai 7.0.20.
      experimental_repairToolCall: resolve,
    };
  }

  /** Goes back to the tools of the current code, for the next model call. */
  reset(): void {
    for (const name of Object.keys(this.#tools)) delete this.#tools[name];
    for (const name of Object.keys(this.#refiners)) delete this.#refiners[name];
    Object.assign(this.#tools, this.#currentTools);
    Object.assign(this.#refiners, this.#turn.call.experimental_refineToolInput);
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
   * Prepares a part of the SDK's stream for the chat, so that it looks as it did in the first run.
   * Returns the part, and the tools whose titles and metadata apply to it.
   */
  asShown(part: SdkPart): { part: SdkPart; tools: ai.ToolSet } {
    const id = part.type === "tool-input-start" ? part.id : Object(part).toolCallId;
    const tools = this.#shown.get(id) ?? this.#turn.call.tools ?? {};
    if (part.type !== "tool-input-start") return { part, tools };
    // The SDK has added these fields from the current tool, which may have changed.
    const { title: _title, toolMetadata: _metadata, dynamic, ...live } = part;
    return { part: { ...live, ...(part.providerExecuted && dynamic && { dynamic }) }, tools };
  }

  /** Remembers the recorded settings of a call's tool for `asShown`. */
  #rememberTool({ part, record }: ToolCall): void {
    const tools = this.#shown.get(part.toolCallId) ?? Object.create(null);
    this.#shown.set(part.toolCallId, Object.assign(tools, { [part.toolName]: record.tool }));
  }

  /**
   * Our `repairToolCall`. Finds the call by its placeholder, and returns it with its real input. If
   * the call was invalid and the user has a `repairToolCall`, that runs first, as a step.
   */
  async #resolve(request: RepairRequest) {
    const turn = this.#turn;
    const original = this.#calls.get(request.toolCall.input) as ToolCall;
    // The SDK shows an invalid call with the input from this object, so remove the placeholder.
    request.toolCall.input = original.part.input;
    this.#install(original, request.tools);
    const call = original.record.repairs ? await repaired(turn, original, request) : original;
    const { toolCallId, toolName } = call.part;
    // An invalid call gets an input that parses, and a refiner that throws the recorded error.
    if (call.record.error) {
      this.#refiners[original.part.toolName] = async () => Promise.reject(await call.error());
      return { ...original.part, input: "{}" };
    }
    if (turn.call.experimental_toolCallers) await requireTool(turn, call);
    await call.prepare();
    this.#install(call, request.tools);
    this.#rememberTool(call);
    Object.assign(turn.toolCalls.get(toolCallId) ?? {}, { call });
    this.#refiners[toolName] = () => call.shownInput();
    return call.part;
  }

  /**
   * Gives the SDK a tool with the call's recorded settings and no schema. The tool goes into two
   * sets: `active`, the SDK's copy for this response, and `#tools`, with which it runs calls after
   * their approval.
   */
  #install({ part: { toolName }, record }: ToolCall, active: ai.ToolSet): void {
    const { runs, type, title, metadata, supportsDeferredResults } = record.tool ?? {};
    for (const tools of [this.#tools, active]) {
      const current = toolNamed(tools, toolName) ?? toolNamed(this.#currentTools, toolName);
      const execute = runs && (current?.execute ?? durableExecute(this.#turn, toolName));
      const recorded = { type, title, metadata, supportsDeferredResults, execute };
      const value = { ...current, ...recorded, inputSchema: undefined };
      Object.defineProperty(tools, toolName, { value, ...AS_IF_ASSIGNED });
      // A valid call without a tool is for a dynamic tool of the provider, which is not in the set.
      if (!record.tool && !record.error) delete tools[toolName];
    }
  }
}

/**
 * Fails the turn if a called tool is gone. With `experimental_toolCallers`, the SDK runs a private
 * copy of the tools, into which no recorded tool can be installed.
 */
async function requireTool(turn: Turn, { offer, part, record }: ToolCall): Promise<void> {
  const { toolName } = part;
  const isActive = offer.names.includes(toolName);
  if (!record.tool?.runs || (isActive && toolNamed(turn.call.tools, toolName)?.execute)) return;
  const message =
    `The tool ${toolName} was called, but is no longer available. With experimental_toolCallers, ` +
    "keep it until the turn has ended.";
  await turn.fail(new Error(message));
}
