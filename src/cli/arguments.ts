import { open, stat } from "node:fs/promises";
import { resolve } from "node:path";
import { Option } from "commander";
import { InvalidOptionsError } from "../base/errors.ts";
import { expandHome } from "../base/home-path.ts";
import { shown } from "../base/options.ts";
import { wholeNumber } from "../base/whole-number.ts";
import type { AtOption, IfRevision } from "../index.ts";
import { decodeText, parseJson } from "./json-text.ts";

/** Most bytes read of an input; the largest payload that can be stored is smaller. */
const INPUT_BYTES_MAX = 4 * 1_048_576;
const HEADER = /^([^=]+)=(.*)$/s;

export { typedDuration as durationArgument } from "../base/duration.ts";
export { wholeNumber };

/** `--at` of commands that set when a task becomes ready; excludes `--in`. */
export function atOption(): Option {
  const text = "run at this time, such as 2030-01-31T09:00:00Z";
  return new Option("--at <time>", text).conflicts("in");
}

/** `--at` of commands that read; see {@link atOf}. */
export function pastOption(): Option {
  return new Option("--at <moment>", "show a past state: an age such as 5m, a date, or a revision");
}

/** Converts `--at` to the option of the API. */
export function atOf({ at }: { readonly at?: string }): AtOption {
  if (at === undefined) return {};
  return { at: /^\d+$/.test(at) ? Number(at) : at };
}

/** Converts `--limit`, `--cursor` and `--at` to the options of the API. */
export function pageOf({ limit, cursor, at }: PageArguments): PageOptions {
  return {
    ...(limit !== undefined && { limit: wholeNumber("--limit", limit) }),
    ...(cursor !== undefined && { cursor }),
    ...(at !== undefined && atOf({ at })),
  };
}

interface PageArguments {
  readonly limit?: string | undefined;
  readonly cursor?: string | undefined;
  readonly at?: string;
}

interface PageOptions extends AtOption {
  readonly limit?: number;
  readonly cursor?: string;
}

/** `--if-revision` of commands that change something; see {@link ifRevisionOf}. */
export function ifRevisionOption(): Option {
  return new Option("--if-revision <n>", "only if unchanged since this revision");
}

/** Converts `--if-revision` to the option of the API. */
export function ifRevisionOf({ ifRevision }: { readonly ifRevision?: string }): IfRevision {
  if (ifRevision === undefined) return {};
  return { ifRevision: wholeNumber("--if-revision", ifRevision) };
}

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

async function readFile(path: string): Promise<Uint8Array> {
  try {
    await using file = await open(resolve(expandHome(path)));
    return await readAll(path, file.createReadStream({ autoClose: false }));
  } catch (error) {
    if (error instanceof InvalidOptionsError) throw error;
    const why = error instanceof Error ? error.message : String(error);
    throw new InvalidOptionsError(`Cannot read the --input file ${path} (${why}).`, {
      cause: error,
    });
  }
}

async function readAll(
  what: string,
  stream: AsyncIterable<Uint8Array | string>,
): Promise<Uint8Array> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of stream) {
    bytes += chunk.length;
    if (bytes > INPUT_BYTES_MAX) {
      throw new InvalidOptionsError(
        `The input from ${what} is larger than ${INPUT_BYTES_MAX} bytes.`,
      );
    }
    chunks.push(Buffer.from(chunk));
  }
  return Buffer.concat(chunks);
}
