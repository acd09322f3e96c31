/**
 * A model's call of a tool in `runAgent`, together with the record that makes it replayable.
 *
 * A call is parsed once, inside the workflow step of the model call that made it (`fromModel`).
 * The record says whether the call is valid, what its input is, and whether it runs as a step, as a
 * child task or in the browser. Replays use the record (`fromRecord`), even if a deploy has changed
 * the tool. For a call that has not run yet, `requireRunnable` checks the current tool.
 */

import { digestOf } from "../base/values/digest.ts";
import type { AnyTask } from "../index.ts";
import { FinalError } from "../task/failure.ts";
import { browserOptionsOf } from "./browser-tools.ts";
import { jsonOf, recordValue, restoreValue, type ValueRecord } from "./parsed-value.ts";
import { ai, type ModelPart, type SdkCall, validated } from "./sdk.ts";

/** A tool call as the model has sent it: the tool's name, and the input as JSON text. */
export type CallPart = Extract<ModelPart, { type: "tool-call" }>;

/** The settings of a tool that decide how its calls are shown and run. */
export interface ToolRecord {
  readonly type?: string;
  readonly title?: string;
  readonly metadata?: object;
  readonly supportsDeferredResults?: boolean;
  /** How its calls are executed. Absent for a tool without `execute`. */
  readonly runs?: "step" | "task" | "browser";
  /** If `runs` is `"task"`: the name of that task. */
  readonly task?: string;
}

/** What is stored of a call besides its part: the parsed input, or why it is invalid. */
export interface ToolCallRecord extends ValueRecord {
  /** Absent if no tool had that name. */
  readonly tool?: ToolRecord;
  readonly error?: { readonly name: string; readonly message: string };
  /** Set if the call is invalid, and the user's `repairToolCall` runs next, in its own step. */
  readonly repairs?: true;
}

/** What a model call was made with: the user's settings, and the names of the active tools. */
export interface ToolSetup {
  readonly settings: SdkCall;
  readonly activeTools: readonly string[];
}

/**
 * The prefix of the step name under which a tool runs as a child task. A child's id contains its
 * step's name, so the ids of that task and of all its descendants contain this prefix.
 */
export const TASK_TOOL_PREFIX = "tool@";

/** The tools from `taskTool`, keyed by `execute`, so that a copy of a tool is recognized too. */
export const TASK_TOOLS: WeakMap<object, { task: AnyTask; input(toolInput: unknown): unknown }> =
  new WeakMap();

/**
 * A long error message is stored as this many characters from each end. Such a message quotes the
 * input, which is recorded anyway.
 */
const ERROR_HALF_MAX = 8_000;

/** Looks a tool up. The name comes from a model and may be anything, such as `constructor`. */
export function toolNamed(tools: ai.ToolSet | undefined, name: string): ai.Tool | undefined {
  return tools && Object.hasOwn(tools, name) ? (tools[name] as ai.Tool) : undefined;
}

/** One tool call: what the model sent, its record, and the current tools. */
export class ToolCall {
  readonly setup: ToolSetup;
  readonly part: CallPart;
  readonly record: ToolCallRecord;
  /** The input as the current schema parses it. Computed when it is first needed. */
  #currentInput: Promise<unknown> | undefined;

  constructor(setup: ToolSetup, part: CallPart, record: ToolCallRecord, parsed?: Promise<unknown>) {
    this.setup = setup;
    this.part = part;
    this.record = record;
    this.#currentInput = parsed;
  }

  /**
   * Parses a new call with the current tools. If the model sends `{"n":1}`, and the schema
   *
   * - changes nothing, that text is stored.
   * - adds a default, `{"n":1,"unit":"m"}` is stored in its place, since it parses to itself. A
   *   later schema then gets the default too.
   * - doubles `n`, the text is stored, and `{ n: 2 }` beside it as the record's `json`.
   */
  static async fromModel(setup: ToolSetup, part: CallPart): Promise<ToolCall> {
    const tool = recordTool(toolNamed(setup.settings.tools, part.toolName));
    const parsed = parseInput(setup, part);
    try {
      const { json: changedInput, ...withoutJson } = recordValue(await parsed, part.input);
      const record = { ...withoutJson, ...(tool && { tool }) };
      if (changedInput === undefined) return new ToolCall(setup, part, record, parsed);
      const changedPart = { ...part, input: JSON.stringify(changedInput) };
      const parsesToItself = await parseInput(setup, changedPart)
        .then((value) => digestOf(recordValue(value, changedPart.input)) === digestOf(withoutJson))
        .catch(() => false);
      if (parsesToItself) return new ToolCall(setup, changedPart, record, parsed);
      return new ToolCall(setup, part, { ...record, json: changedInput }, parsed);
    } catch (error) {
      const { repairToolCall, experimental_repairToolCall } = setup.settings;
      const needsRepair =
        (repairToolCall ?? experimental_repairToolCall) &&
        (ai.NoSuchToolError.isInstance(error) || ai.InvalidToolInputError.isInstance(error));
      const record: ToolCallRecord = {
        error: recordError(error),
        ...(tool && { tool }),
        ...(needsRepair && { repairs: true }),
      };
      return new ToolCall(setup, part, record, parsed);
    }
  }

  /** Rebuilds a call from a step's result. Passing `justParsed` saves running the schema again. */
  static fromRecord(
    setup: ToolSetup,
    part: CallPart,
    record: ToolCallRecord,
    justParsed?: ToolCall,
  ): ToolCall {
    const isSame =
      justParsed?.part.input === part.input && justParsed.part.toolName === part.toolName;
    return new ToolCall(setup, part, record, isSame ? justParsed.#currentInput : undefined);
  }

  /**
   * For a tool that runs as a child task, parses the input ahead of time. That parsing is outside
   * of any step, so a slow schema must finish before the response's first tool starts. Otherwise a
   * replay could see the tools' results in another order.
   */
  async preparseTaskInput(): Promise<void> {
    if (this.record.tool?.runs === "task") await this.#applyCurrentSchema().catch(() => {});
  }

  /** The recorded input, for callbacks and messages. Plain JSON if it cannot be fully restored. */
  async recordedInput(): Promise<unknown> {
    const restored = await this.#restoreRecordedInput();
    return restored ? restored.value : jsonOf(this.record, this.part.input);
  }

  /**
   * The error of an invalid call, with the recorded message. This is the original error if it is
   * still at hand, and otherwise a new one of the same SDK class or with the same name.
   */
  async error(): Promise<unknown> {
    const { name, message = "" } = this.record.error ?? {};
    const { toolName, input: toolInput } = this.part;
    const thrown = await this.#currentInput?.catch((error) => error);
    if (thrown instanceof Error && thrown.message === message) return thrown;
    if (name === "AI_NoSuchToolError") {
      return new ai.NoSuchToolError({
        toolName,
        availableTools: [...this.setup.activeTools],
        message,
      });
    }
    if (name !== "AI_InvalidToolInputError") return Object.assign(new Error(message), { name });
    const { cause } = Object(thrown);
    return new ai.InvalidToolInputError({ toolName, toolInput, cause, message });
  }

  /**
   * Checks that the current code can run this call. Returns the current tool, and a new copy of the
   * recorded input.
   *
   * @throws FinalError if the tool is gone, runs in another way now, or would get another input
   * than the one that the chat has shown.
   */
  async requireRunnable(): Promise<{ tool: ai.Tool; input: unknown }> {
    const { toolName } = this.part;
    const refusal = (why: string) =>
      new FinalError(`The tool ${toolName} was not run, because ${why}`);
    const tool = toolNamed(this.setup.settings.tools, toolName);
    if (!tool || !this.setup.activeTools.includes(toolName))
      throw refusal("it is no longer available.");
    const [current, recorded] = [recordTool(tool), this.record.tool];
    if (current?.runs !== recorded?.runs || current?.task !== recorded?.task) {
      throw refusal("it was replaced after this call. Call it again.");
    }
    await this.#applyCurrentSchema().catch((error) => {
      throw refusal(`it no longer accepts this input. ${recordError(error).message}`);
    });
    const restored = await this.#restoreRecordedInput();
    if (!restored) throw refusal("its schema now changes the input that was shown. Call it again.");
    return { tool, input: restored.value };
  }

  #applyCurrentSchema(): Promise<unknown> {
    this.#currentInput ??= parseInput(this.setup, this.part);
    return this.#currentInput;
  }

  /** Rebuilds the recorded input; `undefined` if that needs the schema, and the schema differs. */
  #restoreRecordedInput() {
    return restoreValue(this.record, this.part.input, () => this.#applyCurrentSchema());
  }
}

/** Extracts the settings to record from a tool of the current code. */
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

/**
 * Finds the tool, then parses, validates and refines the input as the AI SDK would, with the same
 * errors.
 */
async function parseInput({ settings, activeTools }: ToolSetup, part: CallPart): Promise<unknown> {
  const { toolName, input: toolInput } = part;
  const tool = activeTools.includes(toolName) ? toolNamed(settings.tools, toolName) : undefined;
  if (!tool && !(part.providerExecuted && part.dynamic)) {
    throw new ai.NoSuchToolError({ toolName, availableTools: [...activeTools] });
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
