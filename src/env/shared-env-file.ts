/**
 * Parses an env file that etask shares with other tools, such as a project's `.env`.
 *
 * A line that is meant for another tool must not stop the program. So the parsing is lenient: a
 * malformed line gives at most a warning, and is an error only if it tries to set an `ETASK_…`
 * variable. Messages never show values, which may be secrets.
 */
import { isUtf8 } from "node:buffer";
import { InvalidOptionsError } from "../base/errors.ts";
import { encodingOf } from "../base/text/byte-order-mark.ts";
import { decodeLeniently } from "../base/text/decode-text.ts";
import { cutWarning, MIXED_ENCODINGS, syntaxFault } from "./env-file.ts";
import { dotenvValue, type EnvLine, type EnvValue, envLines, plainValue } from "./env-syntax.ts";

/** The content of a shared env file, whose references are not expanded yet. */
export interface SharedEnvFile {
  /** Names the file in messages. */
  readonly what: string;
  readonly variables: ReadonlyMap<string, EnvValue>;
  readonly warnings: readonly string[];
}

/** What may precede a name in a shell, PowerShell, a Dockerfile, YAML or JSON. */
const PREFIX =
  /^(?:(?:set[a-z]*|export|declare|readonly|env)\s+)?(?:-[a-z]*\s+)?(?:\$env:|["'$])?/i;

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for an unreadable line that sets `ETASK_…`. */
export function parseSharedEnvFile(what: string, bytes: Buffer): SharedEnvFile {
  const isUtf16 = encodingOf(bytes) !== "utf-8";
  // In a UTF-16 file, these single-byte characters must be a line that was appended in UTF-8.
  if (isUtf16 && bytes.includes("ETASK_")) {
    throw new InvalidOptionsError(`${what}: ${MIXED_ENCODINGS}`);
  }
  const isDamaged = isUtf16 ? bytes.length % 2 === 1 : !isUtf8(bytes);
  const variables = new Map<string, EnvValue>();
  const warnings: string[] = [];
  for (const line of linesOf(decodeLeniently(bytes))) {
    const isGarbled = isDamaged && line.name !== undefined && line.value.includes("\ufffd");
    const fault = isGarbled
      ? `the value of ${line.name} is neither UTF-8 nor UTF-16. Save the file as UTF-8.`
      : syntaxFault(line);
    const name = fault === undefined ? undefined : intendedName(line);
    if (name !== undefined) {
      const message = `${what}, line ${line.number}: ${fault}`;
      if (name.startsWith("ETASK_")) throw new InvalidOptionsError(message);
      warnings.push(message);
    }
    // No environment can hold a zero byte.
    if (line.name === undefined || line.text.includes("\0")) continue;
    variables.set(line.name, line);
    if (line.isCut) warnings.push(cutWarning(what, line.name));
  }
  return { what, variables, warnings };
}

/**
 * Parses by Node's rules if the whole file is valid by them, and otherwise by dotenv's looser ones.
 * dotenv's are not used throughout, because they treat `\r` and an escaped quote differently.
 */
function linesOf(text: string): Iterable<EnvLine> {
  for (const line of envLines(text, plainValue)) {
    if (syntaxFault(line) !== undefined) return envLines(text, dotenvValue);
  }
  return envLines(text, plainValue);
}

/** The variable that a malformed line tries to set; `undefined` for prose or a name on its own. */
function intendedName({ name, text }: EnvLine): string | undefined {
  if (name !== undefined) return name;
  // A UTF-16 line within a UTF-8 file leaves zero bytes and an undecodable byte-order mark.
  const line = text.replaceAll("\0", "").replaceAll("\ufffd", "").trim().replace(PREFIX, "");
  return /^(?:ETASK_\w+\b(?=\s*[^\s#])|\w+(?=\s*=))/.exec(line)?.[0];
}
