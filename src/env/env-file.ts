/**
 * Reads env files: those of `--env-file`, and those that `package.json` records.
 *
 * The format is that of Node and dotenv. Their parsers are not used, because they skip what they
 * cannot read, and a worker that misses `ETASK_STORE` serves another store. Messages name lines and
 * variables but never values, which are often secrets.
 */
import { isUtf8 } from "node:buffer";
import { readFileSync } from "node:fs";
import { InvalidOptionsError } from "../base/errors.ts";
import { decodeText } from "../base/text/decode-text.ts";

/** The content of an env file. */
export interface EnvFile {
  readonly variables: ReadonlyMap<string, string>;
  /** Values that other programs read differently. */
  readonly warnings: readonly string[];
}

const BLANKS_AND_COMMENTS = /(?:\s+|#[^\n]*)*/y;
const NAME = /(?:export[ \t]+)?([\p{L}\p{N}_.-]+)(?:[^\S\n]*=|:[ \t])([^\S\n]*)/uy;
const QUOTED = /("[^"]*"|'[^']*'|`[^`]*`)[^\S\n]*(?=#|\n|$)/y;
const UNQUOTED = /(?!["'`])([^#\n]*)/y;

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
export function readEnvFile(path: string, what = `The --env-file ${path}`): EnvFile {
  const bytes = bytesOf(path, what);
  return parseEnvFile(what, legacyText(what, bytes) ?? decodeText(what, bytes));
}

function bytesOf(path: string, what: string): Uint8Array {
  try {
    return readFileSync(path);
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const why = code === "ENOENT" ? "does not exist" : `cannot be read (${message})`;
    throw new InvalidOptionsError(`${what} ${why}.`, { cause });
  }
}

/** The text of a file in a code page such as Windows-1252, if only its comments go beyond ASCII. */
function legacyText(what: string, bytes: Uint8Array): string | undefined {
  if (isUtf8(bytes) || bytes.includes(0)) return undefined;
  const text = new TextDecoder().decode(bytes);
  const values = [...parseEnvFile(what, text).variables.values()];
  return values.some((value) => value.includes("\ufffd")) ? undefined : text;
}

/**
 * Parses lines of `NAME=value`. The last line with a name wins.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the first line that cannot be read.
 */
export function parseEnvFile(what: string, given: string): EnvFile {
  const text = given.replace(/\r\n?/g, "\n");
  const variables = new Map<string, string>();
  const warnings: string[] = [];
  let at = 0;
  const take = (pattern: RegExp): readonly (string | undefined)[] => {
    pattern.lastIndex = at;
    const [all = "", ...groups] = pattern.exec(text) ?? [];
    at += all.length;
    return groups;
  };
  const refusal = (why: string, offset = at) =>
    new InvalidOptionsError(`${what}, line ${text.slice(0, offset).split("\n").length}: ${why}`);
  if (text.includes("\0")) {
    throw refusal("the file mixes encodings. Save it as UTF-8.", text.indexOf("\0"));
  }
  for (take(BLANKS_AND_COMMENTS); at < text.length; take(BLANKS_AND_COMMENTS)) {
    const [name, gap] = take(NAME);
    if (name === undefined) throw refusal("expected NAME=value, or a comment that begins with #.");
    const raw = take(QUOTED)[0] ?? take(UNQUOTED)[0];
    if (raw === undefined) {
      throw refusal(
        `the value of ${name} must end with the quote that opens it, and cannot contain that quote.`,
      );
    }
    variables.set(name, unquoted(raw));
    if (text[at] === "#" && /[^\s"'`]$/.test(`=${gap}${raw}`)) {
      warnings.push(
        `${what}: the value of ${name} is cut off at #, which starts a comment. Quote the value to keep the rest.`,
      );
    }
    if (!raw.startsWith("'") && /\$\{?[A-Za-z_]/.test(raw)) {
      warnings.push(
        `${what}: the $ in ${name} is not expanded. Write the full value, or use single quotes for a literal $.`,
      );
    }
  }
  return { variables, warnings };
}

function unquoted(raw: string): string {
  if (raw.startsWith('"')) return raw.slice(1, -1).replaceAll("\\n", "\n");
  return /^['`]/.test(raw) ? raw.slice(1, -1) : raw.trim();
}
