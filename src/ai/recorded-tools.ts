/**
 * Makes the SDK use the recorded form of each tool call, instead of parsing the call again.
 *
 * The SDK accepts no parsed calls, but calls `repairToolCall` for one that it cannot parse. So it
 * gets each call with a placeholder that is not JSON. Our `repairToolCall` then restores the input,
 * and installs a tool that has the recorded settings and no schema.
 */

import type { ai, ModelPart, SdkPart } from "./sdk.ts";
import { type ToolCall, toolNamed } from "./tool-call.ts";
import { durableExecute, durableTools, type RepairRequest, repaired } from "./tool-steps.ts";
import type { Turn } from "./turn.ts";

/** A model may name a tool `__proto__`, so an assignment will not do. */
const AS_IF_ASSIGNED = { writable: true, enumerable: true, configurable: true };

/** The tools of one turn, as the SDK sees them. */
export class RecordedTools {
  readonly #turn: Turn;
  readonly #current: ai.ToolSet;
  /** The SDK keeps these two objects, and looks up a tool whenever it needs one. */
  readonly #tools: ai.ToolSet = Object.create(null);
  readonly #refiners: Record<string, () => Promise<unknown>> = Object.create(null);
  /** The calls of the last response, by the text that the SDK gets as their input. */
  readonly #calls = new Map<string, ToolCall>();
  /** By the id of a call: its tool, and the one that a repair has chosen. */
  readonly #shown = new Map<string, ai.ToolSet>();

  constructor(turn: Turn) {
    this.#turn = turn;
    this.#current = durableTools(turn);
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
    Object.assign(this.#tools, this.#current);
    Object.assign(this.#refiners, this.#turn.call.experimental_refineToolInput);
    this.#calls.clear();
  }

  /** Registers a call, and returns its part with the placeholder as input. */
  add(call: ToolCall): ModelPart {
    const input = `call ${this.#calls.size}`;
    this.#calls.set(input, call);
    this.#note(call);
    return { ...call.part, input };
  }

  /** A part of the SDK's stream, and the tools with which it was first shown. */
  asShown(part: SdkPart): { part: SdkPart; tools: ai.ToolSet } {
    const id = part.type === "tool-input-start" ? part.id : Object(part).toolCallId;
    const tools = this.#shown.get(id) ?? this.#turn.call.tools ?? {};
    if (part.type !== "tool-input-start") return { part, tools };
    // The SDK has added these fields from the current tool, which may have changed.
    const { title: _title, toolMetadata: _metadata, dynamic, ...live } = part;
    return { part: { ...live, ...(part.providerExecuted && dynamic && { dynamic }) }, tools };
  }

  #note({ part, record }: ToolCall): void {
    const tools = this.#shown.get(part.toolCallId) ?? Object.create(null);
    this.#shown.set(part.toolCallId, Object.assign(tools, { [part.toolName]: record.tool }));
  }

  async #resolve(request: RepairRequest) {
    const turn = this.#turn;
    const first = this.#calls.get(request.toolCall.input) as ToolCall;
    // The SDK shows an invalid call with the text of this object.
    request.toolCall.input = first.part.input;
    this.#install(first, request.tools);
    const call = first.record.repairs ? await repaired(turn, first, request) : first;
    const { toolCallId, toolName } = call.part;
    if (call.record.error) {
      this.#refiners[first.part.toolName] = async () => Promise.reject(await call.error());
      return { ...first.part, input: "{}" };
    }
    if (turn.call.experimental_toolCallers) await requireTool(turn, call);
    await call.prepare();
    this.#install(call, request.tools);
    this.#note(call);
    Object.assign(turn.toolCalls.get(toolCallId) ?? {}, { call });
    this.#refiners[toolName] = () => call.shownInput();
    return call.part;
  }

  /** `active` is the SDK's copy for this response. Approved calls run with the turn's tools. */
  #install({ part: { toolName }, record }: ToolCall, active: ai.ToolSet): void {
    const { runs, type, title, metadata, supportsDeferredResults } = record.tool ?? {};
    for (const tools of [this.#tools, active]) {
      const current = toolNamed(tools, toolName) ?? toolNamed(this.#current, toolName);
      const execute = runs && (current?.execute ?? durableExecute(this.#turn, toolName));
      const recorded = { type, title, metadata, supportsDeferredResults, execute };
      const value = { ...current, ...recorded, inputSchema: undefined };
      Object.defineProperty(tools, toolName, { value, ...AS_IF_ASSIGNED });
      // The provider's own dynamic tools are not in the set.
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
