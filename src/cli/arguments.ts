import { open, stat } from "node:fs/promises";
import { resolve } from "node:path";
import { InvalidOptionsError, messageOf } from "../base/errors.ts";
import { expandHome } from "../base/home-path.ts";
import { shown } from "../base/options.ts";
import { wholeNumber } from "../base/whole-number.ts";
import { decodeText, parseJson } from "./json-text.ts";

/** Most bytes read of an input; the largest payload that can be stored is smaller. */
const INPUT_BYTES_MAX = 4 * 1_048_576;
const LINES_BYTES_MAX = 256 * 1_048_576;
const HEADER = /^([^=]+)=(.*)$/s;

export { typedDuration as durationArgument } from "../base/duration.ts";
export { wholeNumber };

/** Collects the values of an option that may be repeated. */
export function collectOption(text: string, before: readonly string[] = []): readonly string[] {
  return [...before, text];
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the header that is not `KEY=VALUE`. */
export function headersOf(pairs: readonly string[]): Record<string, string> {
  const entries = pairs.map((pair) => {
    const [, key, value] = HEADER.exec(pair) ?? [];
    if (key === undefined || value === undefined) {
      throw new InvalidOptionsError(`--header must be KEY=VALUE; got ${shown(pair)}.`);
    }
    return [key, value] as const;
  });
  return Object.fromEntries(entries);
}

/**
 * Reads a task's input: JSON, `@FILE`, or `-` for `stdin`; `undefined` if none is given.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the file cannot be read or the text is not
 *   JSON.
 */
export async function readInput(
  given: string | undefined,
  stdin: AsyncIterable<Uint8Array | string>,
): Promise<unknown> {
  if (given === undefined) return undefined;
  if (given === "-") return parseBytes("stdin", await readAll("stdin", stdin));
  if (given.startsWith("@")) return parseBytes(given.slice(1), await readFile(given.slice(1)));
  try {
    return parseJson("The input from --input", given);
  } catch (error) {
    const advice = await adviceFor(given);
    if (advice === undefined || !(error instanceof Error)) throw error;
    throw new InvalidOptionsError(`${error.message} ${advice}`, { cause: error });
  }
}

/**
 * Reads JSON Lines from a file, or from `stdin` for `-`. Empty lines are skipped.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the line that is not JSON.
 */
export async function readLines(
  file: string,
  stdin: AsyncIterable<Uint8Array | string>,
): Promise<{ readonly line: number; readonly value: unknown }[]> {
  const from = file === "-" ? "stdin" : file;
  const bytes = await (file === "-"
    ? readAll(from, stdin, LINES_BYTES_MAX)
    : readFile(file, "--each", LINES_BYTES_MAX));
  return decodeText("The --each input", bytes)
    .split(/\r\n?|\n/)
    .flatMap((text, index) => {
      if (text.trim() === "") return [];
      try {
        return [{ line: index + 1, value: parseJson(from, text) }];
      } catch {
        // Throws again, now with the number of the line in the file.
        return parseJson(
          `Line ${index + 1} of the --each input`,
          "\n".repeat(index) + text,
        ) as never;
      }
    });
}

function parseBytes(from: string, bytes: Uint8Array): unknown {
  const what = `The input from ${from}`;
  return parseJson(what, decodeText(what, bytes));
}

/** Guesses what the user meant by an input that is not JSON. */
async function adviceFor(given: string): Promise<string | undefined> {
  const found = await stat(given).catch(() => undefined);
  if (found?.isFile()) return `To read the file, use --input @${given}`;
  if (!given.startsWith("{") || given.includes('"')) return undefined;
  return "The input has no double quotes: the shell may have removed them. Use --input @FILE to avoid quoting.";
}

async function readFile(
  path: string,
  flag = "--input",
  bytesMax = INPUT_BYTES_MAX,
): Promise<Uint8Array> {
  try {
    await using file = await open(resolve(expandHome(path)));
    return await readAll(path, file.createReadStream({ autoClose: false }), bytesMax);
  } catch (error) {
    if (error instanceof InvalidOptionsError) throw error;
    throw new InvalidOptionsError(`Cannot read the ${flag} file ${path} (${messageOf(error)}).`, {
      cause: error,
    });
  }
}

async function readAll(
  what: string,
  stream: AsyncIterable<Uint8Array | string>,
  bytesMax = INPUT_BYTES_MAX,
): Promise<Uint8Array> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of stream) {
    bytes += chunk.length;
    if (bytes > bytesMax) {
      throw new InvalidOptionsError(`The input from ${what} is larger than ${bytesMax} bytes.`);
    }
    chunks.push(Buffer.from(chunk));
  }
  return Buffer.concat(chunks);
}
