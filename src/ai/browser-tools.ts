/**
 * Defines tools for `runAgent` that run in the user's browser. `browserTool` only marks a tool: it
 * adds a placeholder `execute`, by which `runAgent` recognizes the tool and which it never calls.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import { durationMs, TEN_YEARS_MS } from "../base/time/duration.ts";
import { requireKnownKeys, shown } from "../base/values/options.ts";
import type { BrowserOutput } from "../client/chat-stream.ts";
import type { Duration } from "../index.ts";
import { StepMisusedError } from "../task/define/steps.ts";
import { FinalError } from "../task/failure.ts";
import { type ai, validated } from "./sdk.ts";

/** Options of {@link browserTool}. */
export interface BrowserToolOptions {
  /** A call that no page has answered fails after this time. Default: no limit. */
  readonly timeout?: Duration | undefined;
}

/** The browser tools, keyed by `execute`, so that a copy of a tool is recognized too. */
const BROWSER_TOOLS = new WeakMap<object, BrowserToolOptions>();

/**
 * Makes `runAgent` wait for a page to answer this tool's calls with `addToolOutput`. The output is
 * the user's input: it is checked only by the tool's `outputSchema`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if the tool has an `execute`.
 */
export function browserTool<Tool extends ai.Tool>(
  tool: Tool,
  options: BrowserToolOptions = {},
): Tool {
  requireKnownKeys("browserTool", options, ["timeout"]);
  if (!Object(tool).inputSchema || tool.execute) {
    throw new InvalidOptionsError(
      `browserTool takes a tool that has an inputSchema and no execute; got ${shown(tool)}.`,
    );
  }
  if (options.timeout !== undefined) durationMs("timeout", options.timeout, 1, TEN_YEARS_MS);
  const execute = () => {
    throw new StepMisusedError("A browserTool works only in runAgent.");
  };
  BROWSER_TOOLS.set(execute, options);
  return { ...tool, execute };
}

/** The options of a tool, if {@link browserTool} has made it. */
export function browserOptionsOf(tool: object | undefined): BrowserToolOptions | undefined {
  return BROWSER_TOOLS.get(Object(tool).execute);
}

/**
 * Validates a browser's answer against the tool's `outputSchema`, and returns the output for the
 * model.
 *
 * @throws FinalError if the browser reported an error, or its output cannot be used. The model then
 * gets that error in place of an output.
 */
export async function checkedOutput(
  tool: ai.Tool | undefined,
  { output, errorText }: BrowserOutput,
): Promise<unknown> {
  if (errorText !== undefined) throw new FinalError(errorText);
  if (!browserOptionsOf(tool)) {
    throw new FinalError(
      "The page's output was not used, because this is no longer a browser tool.",
    );
  }
  return validated(tool?.outputSchema, output).catch((error) => {
    const why = Object(error).message ?? error;
    throw new FinalError(`The page's output does not match the tool's outputSchema: ${why}`);
  });
}
