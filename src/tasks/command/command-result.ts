import { decodeAnswer } from "../../base/json.ts";
import { CommandBadOutputError } from "./command-errors.ts";
import type { CommandOutput, CommandResult } from "./command-options.ts";

/**
 * Turns a program's output into the result. If the beginning of text or lines was dropped, the
 * first line says so.
 *
 * @throws CommandBadOutputError when the output should be JSON and is invalid or incomplete.
 */
export async function readResult(
  result: CommandResult | undefined,
  output: CommandOutput,
): Promise<unknown> {
  if (result === undefined) return output;
  if (typeof result === "function") return result(output);
  if (result === "json") return jsonOf(output);
  const cut = output.cutBytes.stdout;
  const mark = cut === 0 ? "" : `[${cut} earlier bytes were dropped]\n`;
  const text = mark + output.stdout.replace(/\r?\n$/, "");
  if (result === "text") return text;
  return text === "" ? [] : text.split(/\r?\n/);
}

function jsonOf({ stdout, cutBytes }: CommandOutput): unknown {
  if (cutBytes.stdout > 0) {
    throw new CommandBadOutputError(
      `The program's output exceeded the limit by ${cutBytes.stdout} bytes, so its JSON is ` +
        "incomplete. Raise outputBytesMax, or reduce the output.",
    );
  }
  try {
    return decodeAnswer(Buffer.from(stdout));
  } catch (error) {
    const text = `The program did not write JSON: ${JSON.stringify(stdout.slice(0, 200))}.`;
    throw new CommandBadOutputError(text, { cause: error });
  }
}
