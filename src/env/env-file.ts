/**
 * Loads the files that the CLI option `--env-file` names. The parsing is strict: any malformed line
 * is an error. Messages name lines and variables but never values, which are often secrets. The
 * parameter `what` is always the phrase that names the file in a message.
 */
import { isUtf8 } from "node:buffer";
import { readFileSync } from "node:fs";
import { InvalidOptionsError } from "../base/errors.ts";
import { decodeText } from "../base/text/decode-text.ts";
import { type EnvLine, envLines, plainValue } from "./env-syntax.ts";

/** The content of an env file. */
export interface EnvFile {
  readonly variables: ReadonlyMap<string, string>;
  /** Values that other programs read differently. */
  readonly warnings: readonly string[];
}

/** Why a file with lines in both UTF-8 and UTF-16 cannot be read. */
export const MIXED_ENCODINGS = "the file mixes encodings. Save it as UTF-8.";

/**
 * Adds the variables of the files to `env`, and returns warnings. A variable that is set already
 * stays, so the first file wins, unlike in Node; compat(api).
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when a file cannot be read.
 */
export function loadEnvFiles(paths: readonly string[], env: NodeJS.Dict<string>): string[] {
  const loaded = new Set<string>();
  const warnings: string[] = [];
  for (const path of paths) {
    const file = readEnvFile(path);
    warnings.push(...file.warnings);
    const ignored: string[] = [];
    for (const [name, value] of file.variables) {
      if (env[name] === undefined) loaded.add(name);
      else if (loaded.has(name) && env[name] !== value) ignored.push(name);
      env[name] ??= value;
    }
    if (ignored.length === 0) continue;
    warnings.push(
      `The --env-file ${path} and an earlier one set different values for ${ignored.join(", ")}. ` +
        `The first file wins, unlike in Node. To use the values of ${path}, name it first.`,
    );
  }
  return warnings;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless the whole file can be read. */
export function readEnvFile(path: string): EnvFile {
  const what = `The --env-file ${path}`;
  const bytes = envFileBytes(path, what);
  return parseEnvFile(what, legacyText(what, bytes) ?? decodeText(what, bytes));
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) that begins with `what`. */
export function envFileBytes(path: string, what: string): Buffer {
  try {
    return readFileSync(path);
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const why = code === "ENOENT" ? "does not exist" : `cannot be read (${message})`;
    throw new InvalidOptionsError(`${what} ${why}.`, { cause });
  }
}

/**
 * Decodes a file in a legacy code page such as Windows-1252, provided that its non-ASCII bytes are
 * only in comments. Returns `undefined` for any other file, including UTF-8 and UTF-16.
 */
function legacyText(what: string, bytes: Uint8Array): string | undefined {
  if (isUtf8(bytes) || bytes.includes(0)) return undefined;
  const text = new TextDecoder().decode(bytes);
  const values = [...parseEnvFile(what, text).variables.values()];
  return values.some((value) => value.includes("\ufffd")) ? undefined : text;
}

/**
 * How to write a `$` that Next and Vite read as we do. They expand it even in single quotes, and
 * their escape, `\$`, keeps its backslash here. Next also expands a variable of the environment if
 * a file has the same name, so the line must go.
 */
export const LITERAL_DOLLAR: string =
  "For a literal $, write %24 in a URL, or move the variable from the file to the environment.";

/**
 * Parses lines of `NAME=value`. The last line with a name wins.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the first line that cannot be read.
 */
export function parseEnvFile(what: string, text: string): EnvFile {
  const variables = new Map<string, string>();
  const warnings: string[] = [];
  const refusal = (line: number, why: string) =>
    new InvalidOptionsError(`${what}, line ${line}: ${why}`);
  if (text.includes("\0")) {
    throw refusal(text.slice(0, text.indexOf("\0")).split(/\r\n?|\n/).length, MIXED_ENCODINGS);
  }
  for (const line of envLines(text, plainValue)) {
    const fault = syntaxFault(line);
    if (fault !== undefined) throw refusal(line.number, fault);
    if (line.name === undefined) continue;
    variables.set(line.name, line.value);
    if (line.isCut) warnings.push(cutWarning(what, line.name));
    if (!line.isLiteral && /\$\{?[A-Za-z_]/.test(line.value)) {
      warnings.push(
        `${what}: the $ in ${line.name} is not expanded. Write the full value. ${LITERAL_DOLLAR}`,
      );
    }
  }
  return { variables, warnings };
}

/** Why a line cannot be read, if so. */
export function syntaxFault(line: EnvLine): string | undefined {
  if (line.text.includes("\0")) return MIXED_ENCODINGS;
  if (line.name === undefined) return "expected NAME=value, or a comment that begins with #.";
  if (!line.isUnclosed) return undefined;
  return `the value of ${line.name} must end with the quote that opens it, and cannot contain that quote.`;
}

/** The warning for a value that a comment follows without a space. */
export function cutWarning(what: string, name: string): string {
  return `${what}: the value of ${name} is cut off at #, which starts a comment. Quote the value to keep the rest.`;
}
