/**
 * Parses the values of command-line flags that several commands share: headers, a task's JSON
 * input, and the list of inputs for `--each`. Errors try to name the likely mistake, such as a CSV
 * file or quotes that the shell has removed.
 */

import { open, stat } from "node:fs/promises";
import { resolve } from "node:path";
import { InvalidOptionsError, messageOf } from "../base/errors.ts";
import { expandHome } from "../base/process/home-path.ts";
import { decodeText } from "../base/text/decode-text.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import { shown } from "../base/values/options.ts";
import { wholeNumber } from "../base/values/whole-number.ts";
import { parseJson } from "./json-text.ts";

/** Most bytes read of an input; the largest payload that can be stored is smaller. */
const INPUT_BYTES_MAX = 32 * 1_048_576;
/** Most bytes read for `--each`. */
const LINES_BYTES_MAX = 256 * 1_048_576;
const HEADER = /^([^=]+)=(.*)$/s;

export { typedDuration as durationArgument } from "../base/time/duration.ts";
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
  flag: string,
): Promise<unknown> {
  if (given === undefined) return undefined;
  if (given === "-") return parseBytes("stdin", await readAll("stdin", stdin));
  if (given.startsWith("@")) return parseBytes(given.slice(1), await readFlagFile(given.slice(1)));
  try {
    return parseJson(`The input from ${flag}`, given);
  } catch (error) {
    const advice = await adviceFor(given, flag);
    if (advice === undefined || !(error instanceof Error)) throw error;
    throw new InvalidOptionsError(`${error.message} ${advice}`, { cause: error });
  }
}

/** The inputs of `--each`, numbered from 1 by their lines or their positions in an array. */
export interface EachInputs {
  readonly unit: "line" | "item";
  readonly inputs: readonly { readonly number: number; readonly value: unknown }[];
}

/**
 * Reads one JSON array, JSON Lines or objects as `jq` prints them from a file, or from `stdin` for
 * `-`. Skips empty lines.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the line that is not JSON.
 */
export async function readEach(
  file: string,
  stdin: AsyncIterable<Uint8Array | string>,
): Promise<EachInputs> {
  const bytes = await (file === "-"
    ? readAll("stdin", stdin, LINES_BYTES_MAX)
    : readFlagFile(file, "--each", LINES_BYTES_MAX));
  // Concatenated files may each begin with a byte-order mark, so remove those at line starts.
  const whole = decodeText("The --each input", bytes).replace(/([\r\n])\ufeff/g, "$1");
  const lines = valueTexts(whole);
  const head = lines.slice(0, 10).map(({ text }) => text.trim());
  const [first = ""] = head;
  // A leading `[` means one array of all inputs. But if the first line is a complete array and more
  // lines follow, this is JSON Lines whose first input is an array.
  if (first.startsWith("[") && (lines.length === 1 || !isJson(first))) {
    const items = parseJson("The --each input", whole) as unknown[];
    return { unit: "item", inputs: items.map((value, index) => ({ number: index + 1, value })) };
  }
  if (looksLikeCsv(file, head)) {
    throw new InvalidOptionsError(
      `The --each input looks like CSV; it begins with ${shown(first)}. Convert it to a JSON ` +
        "array, or to one JSON value per line.",
    );
  }
  const inputs = lines.map(({ number, text }) => ({ number, value: parseLine(number, text) }));
  return { unit: "line", inputs };
}

/**
 * Splits the text into JSON values, each with its line number. Normally each non-empty line is one
 * value. A pretty-printed object, as from `jq`, continues until a line begins with a brace.
 */
function valueTexts(whole: string): { number: number; text: string }[] {
  const values: { number: number; text: string }[] = [];
  let open: { text: string } | undefined;
  for (const [index, text] of whole.split(/\r\n?|\n/).entries()) {
    if (open && !text.startsWith("{")) {
      open.text += `\n${text}`;
      if (text.startsWith("}")) open = undefined;
    } else if (text.trim() !== "") {
      values.push({ number: index + 1, text });
      open = text.startsWith("{") && !text.trimEnd().endsWith("}") ? values.at(-1) : undefined;
    }
  }
  return values;
}

function parseLine(number: number, text: string): unknown {
  const what = `Line ${number} of the --each input`;
  try {
    return parseJson(what, text);
  } catch {
    // Parse again behind blank lines, so that the error has the line number within the file.
    return parseJson(what, "\n".repeat(number - 1) + text.trimEnd());
  }
}

function looksLikeCsv(file: string, lines: readonly string[]): boolean {
  if (lines.some((line) => /^[{[]/.test(line))) return false;
  return lines.some((line) => !isJson(line) && (/\.[ct]sv$/i.test(file) || /[,;|\t]./.test(line)));
}

function isJson(text: string): boolean {
  return unlessThrows(() => JSON.parse(text)) !== undefined;
}

function parseBytes(from: string, bytes: Uint8Array): unknown {
  const what = `The input from ${from}`;
  return parseJson(what, decodeText(what, bytes));
}

/** Guesses what the user meant by an input that is not JSON. */
async function adviceFor(given: string, flag: string): Promise<string | undefined> {
  const found = await stat(given).catch(() => undefined);
  if (found?.isFile()) return `To read the file, use ${flag} @${given}`;
  // PowerShell needs the double quotes around the name, and other shells accept them.
  const fix = `Use ${flag} "@FILE" to avoid quoting JSON.`;
  if (given.startsWith("'")) return `The shell has kept the single quotes, as cmd does. ${fix}`;
  if (!given.startsWith("{") || given.includes('"')) return undefined;
  return `The input has no double quotes: the shell may have removed them. ${fix}`;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) when the file is unreadable or too large. */
export async function readFlagFile(
  path: string,
  flag = "--input",
  bytesMax: number = INPUT_BYTES_MAX,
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
