/**
 * A tool call is parsed once, in the step of the model call that made it. Its record then says
 * whether the call is valid, what its input is, and what kind of step runs it, even if a deploy
 * changes the tool. The current tool only decides whether a call that has not run yet still may.
 */

import { digestOf } from "../base/values/digest.ts";
import type { AnyTask } from "../index.ts";
import { FinalError } from "../task/failure.ts";
import { browserOptionsOf } from "./browser-tools.ts";
import { jsonOf, recordValue, restoreValue, type ValueRecord } from "./parsed-value.ts";
import { ai, type ModelPart, type SdkCall, validated } from "./sdk.ts";

/** A tool call as the model has sent it. */
export type CallPart = Extract<ModelPart, { type: "tool-call" }>;

/** The settings of a tool that decide how its calls are shown and run. */
export interface ToolRecord {
  readonly type?: string;
  readonly title?: string;
  readonly metadata?: object;
  readonly supportsDeferredResults?: boolean;
  /** Absent for a tool without `execute`. */
  readonly runs?: "step" | "task" | "browser";
  /** The name of its task. */
  readonly task?: string;
}

/** What is stored of a call besides its part: the parsed input, or why it is invalid. */
export interface ToolCallRecord extends ValueRecord {
  /** Absent if no tool had that name. */
  readonly tool?: ToolRecord;
  readonly error?: { readonly name: string; readonly message: string };
  /** The step of `repairToolCall` follows. */
  readonly repairs?: true;
}

/** The settings of a model call, and the names of the tools that are active in it. */
export interface Offer {
  readonly settings: SdkCall;
  readonly names: readonly string[];
}

/** Begins the step name of a task that runs as a tool, and so is in the ids of all tasks below. */
export const TASK_TOOL_PREFIX = "tool@";

/** The tools from `taskTool`, keyed by `execute`, so that a copy of a tool is recognized too. */
export const TASK_TOOLS: WeakMap<object, { task: AnyTask; input(given: unknown): unknown }> =
  new WeakMap();

/** A long error keeps this much of each end. It quotes the input, which is recorded anyway. */
const ERROR_HALF_MAX = 8_000;

/** The tool of that name, which may be any text of a model. */
export function toolNamed(tools: ai.ToolSet | undefined, name: string): ai.Tool | undefined {
  return tools && Object.hasOwn(tools, name) ? (tools[name] as ai.Tool) : undefined;
}

/** A tool call with its record, and with the current tools. */
export class ToolCall {
  readonly offer: Offer;
  readonly part: CallPart;
  readonly record: ToolCallRecord;
  /** What the current schema makes of it. */
  #parsed: Promise<unknown> | undefined;

  constructor(offer: Offer, part: CallPart, record: ToolCallRecord, parsed?: Promise<unknown>) {
    this.offer = offer;
    this.part = part;
    this.record = record;
    this.#parsed = parsed;
  }

  /** Parses a new call with the current tools. */
  static async parse(offer: Offer, part: CallPart): Promise<ToolCall> {
    const tool = recordTool(toolNamed(offer.settings.tools, part.toolName));
    const parsed = parseInput(offer, part);
    try {
      const { json, ...input } = recordValue(await parsed, part.input);
      const record = { ...input, ...(tool && { tool }) };
      if (json === undefined) return new ToolCall(offer, part, record, parsed);
      // With the defaults in the text, the input is stored once, and a later schema gets them too.
      const filled = { ...part, input: JSON.stringify(json) };
      const again = await parseInput(offer, filled)
        .then((value) => digestOf(recordValue(value, filled.input)))
        .catch(() => undefined);
      if (again === digestOf(input)) return new ToolCall(offer, filled, record, parsed);
      return new ToolCall(offer, part, { ...record, json }, parsed);
    } catch (error) {
      const { repairToolCall, experimental_repairToolCall } = offer.settings;
      const repairs =
        (repairToolCall ?? experimental_repairToolCall) &&
        (ai.NoSuchToolError.isInstance(error) || ai.InvalidToolInputError.isInstance(error));
      const record: ToolCallRecord = {
        error: recordError(error),
        ...(tool && { tool }),
        ...(repairs && { repairs: true }),
      };
      return new ToolCall(offer, part, record, parsed);
    }
  }

  /** A call from a step's result. `fresh` spares the schema a second run after that step. */
  static recorded(
    offer: Offer,
    part: CallPart,
    record: ToolCallRecord,
    fresh?: ToolCall,
  ): ToolCall {
    const isSame = fresh?.part.input === part.input && fresh.part.toolName === part.toolName;
    return new ToolCall(offer, part, record, isSame ? fresh.#parsed : undefined);
  }

  /**
   * Parses the input of a `taskTool` early. That happens outside of any step, so a slow schema must
   * finish before the response's first tool starts, or a replay would reorder the tools' results.
   */
  async prepare(): Promise<void> {
    if (this.record.tool?.runs === "task") await this.#parse().catch(() => {});
  }

  /** The input for callbacks and messages. */
  async shownInput(): Promise<unknown> {
    const restored = await this.#restore();
    return restored ? restored.value : jsonOf(this.record, this.part.input);
  }

  /** Why the call is invalid, in the words that were shown. */
  async error(): Promise<unknown> {
    const { name, message = "" } = this.record.error ?? {};
    const { toolName, input: toolInput } = this.part;
    const thrown = await this.#parsed?.catch((error) => error);
    if (thrown instanceof Error && thrown.message === message) return thrown;
    if (name === "AI_NoSuchToolError") {
      return new ai.NoSuchToolError({ toolName, availableTools: [...this.offer.names], message });
    }
    if (name !== "AI_InvalidToolInputError") return Object.assign(new Error(message), { name });
    const { cause } = Object(thrown);
    return new ai.InvalidToolInputError({ toolName, toolInput, cause, message });
  }

  /**
   * The current tool, and a new copy of the recorded input.
   *
   * @throws FinalError if that tool cannot run the call as it was shown.
   */
  async runnable(): Promise<{ tool: ai.Tool; input: unknown }> {
    const { toolName } = this.part;
    const refusal = (why: string) =>
      new FinalError(`The tool ${toolName} was not run, because ${why}`);
    const tool = toolNamed(this.offer.settings.tools, toolName);
    if (!tool || !this.offer.names.includes(toolName)) throw refusal("it is no longer available.");
    const [current, recorded] = [recordTool(tool), this.record.tool];
    if (current?.runs !== recorded?.runs || current?.task !== recorded?.task) {
      throw refusal("it was replaced after this call. Call it again.");
    }
    await this.#parse().catch((error) => {
      throw refusal(`it no longer accepts this input. ${recordError(error).message}`);
    });
    const restored = await this.#restore();
    if (!restored) throw refusal("its schema now changes the input that was shown. Call it again.");
    return { tool, input: restored.value };
  }

  #parse(): Promise<unknown> {
    this.#parsed ??= parseInput(this.offer, this.part);
    return this.#parsed;
  }

  #restore() {
    return restoreValue(this.record, this.part.input, () => this.#parse());
  }
}

/** The record of the current tool. */
export function recordTool(tool: ai.Tool | undefined): ToolRecord | undefined {
  if (!tool) return undefined;
  const { type, title, metadata, supportsDeferredResults } = Object(tool);
  const task = TASK_TOOLS.get(Object(tool.execute))?.task.name;
  const inWorker = tool.execute && (task === undefined ? "step" : "task");
  const runs = browserOptionsOf(tool) ? "browser" : inWorker;
  return JSON.parse(JSON.stringify({ type, title, metadata, supportsDeferredResults, runs, task }));
}

function recordError(error: unknown): { name: string; message: string } {
  const { name = "", message = error } = Object(error);
  const text = String(message);
  if (text.length <= 2 * ERROR_HALF_MAX) return { name: String(name), message: text };
  const ends = [text.slice(0, ERROR_HALF_MAX), text.slice(-ERROR_HALF_MAX)];
  return { name: String(name), message: ends.join("…") };
}

/** Does what the SDK does with a call, and throws its errors. */
async function parseInput({ settings, names }: Offer, part: CallPart): Promise<unknown> {
  const { toolName, input: toolInput } = part;
  const tool = names.includes(toolName) ? toolNamed(settings.tools, toolName) : undefined;
  if (!tool && !(part.providerExecuted && part.dynamic)) {
    throw new ai.NoSuchToolError({ toolName, availableTools: [...names] });
  }
  const check = (value: unknown) =>
    validated(tool?.inputSchema, value).catch((cause) => {
      throw ai.TypeValidationError.wrap({ value, cause });
    });
  const input = await parseJson(toolInput.trim() || "{}")
    .then(check)
    .catch((cause) => {
      throw new ai.InvalidToolInputError({ toolName, toolInput, cause });
    });
  const { experimental_refineToolInput: refiners = {} } = settings;
  const refine = Object.hasOwn(refiners, toolName) ? refiners[toolName] : undefined;
  return refine ? refine(input as never) : input;
}

/** Uses the SDK's parser, which refuses keys such as `__proto__`. */
function parseJson(text: string): Promise<unknown> {
  return ai.Output.json()
    .parseCompleteOutput({ text }, {} as never)
    .catch((error) => Promise.reject(error.cause));
}
