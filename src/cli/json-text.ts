/**
 * Reads JSON that users type or save.
 *
 * UTF-16, which PowerShell writes, and UTF-8 with a byte-order mark, which some editors write, are
 * accepted. Other encodings are refused, because they can only be guessed. Errors name the position
 * and the cause.
 */
import { isUtf8 } from "node:buffer";
import { type ParseError, parse, printParseErrorCode } from "jsonc-parser";
import { InvalidOptionsError } from "../base/errors.ts";
import { encodingOf } from "../base/text/byte-order-mark.ts";
import { lineAndColumn, requireExactNumbers } from "../base/values/exact-numbers.ts";
import { shown } from "../base/values/options.ts";

const FAULTS: Readonly<Record<string, string>> = {
  InvalidCommentToken: "comments are not allowed",
  PropertyNameExpected: "expected a property name in double quotes",
  ValueExpected: "a value is missing",
  ColonExpected: "a colon is missing",
  CommaExpected: "a comma is missing",
  CloseBraceExpected: "a closing } is missing",
  CloseBracketExpected: "a closing ] is missing",
  EndOfFileExpected: "unexpected text after the value",
  UnexpectedEndOfString: "unterminated string",
  UnexpectedEndOfNumber: "a digit is missing",
  InvalidUnicode: "\\u needs four hex digits",
  InvalidEscapeCharacter: "a backslash in a string must be escaped as \\\\",
  InvalidCharacter: "a control character in a string must be escaped, such as \\t, \\n or \\u0000",
};

const HIDDEN: Readonly<Record<number, string>> = {
  0: "which suggests that the text mixes UTF-8 and UTF-16",
  160: "a no-break space",
  65279: "a byte-order mark",
};

/**
 * Decodes text from a user, without its byte-order mark.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the position of bytes that are neither
 *   UTF-8 nor UTF-16.
 */
export function decodeText(what: string, bytes: Uint8Array): string {
  const encoding = encodingOf(bytes);
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch (cause) {
    if (encoding === "utf-8") throw notUtf8(what, bytes);
    throw new InvalidOptionsError(
      `${what} begins as UTF-16, but is truncated or continues in another encoding. Save it as UTF-8.`,
      { cause },
    );
  }
}

/** Like {@link decodeText}, but replaces invalid bytes with U+FFFD, as npm does. */
export function decodeLeniently(bytes: Uint8Array): string {
  return new TextDecoder(encodingOf(bytes)).decode(bytes);
}

function notUtf8(what: string, bytes: Uint8Array): InvalidOptionsError {
  let [line, start] = [1, 0];
  for (;;) {
    const end = bytes.indexOf(0x0a, start);
    const part = bytes.subarray(start, end === -1 ? undefined : end);
    if (end === -1 || !isUtf8(part)) {
      const column = new TextDecoder().decode(part).indexOf("\ufffd") + 1;
      return new InvalidOptionsError(
        `${what} must be UTF-8 or UTF-16; line ${line}, column ${column} is neither. ` +
          "Save it as UTF-8.",
      );
    }
    [line, start] = [line + 1, end + 1];
  }
}

/**
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the position and the cause when `text` is
 *   not JSON, or has a number that JavaScript cannot hold as typed.
 */
export function parseJson(what: string, text: string): unknown {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw new InvalidOptionsError(`${what} must be JSON; ${faultIn(text) ?? error}.`, {
      cause: error,
    });
  }
  requireExactNumbers(what, text);
  return value;
}

function faultIn(text: string): string | undefined {
  const errors: ParseError[] = [];
  parse(text, errors, { disallowComments: true, allowTrailingComma: false });
  const [first] = errors;
  if (first === undefined) return undefined;
  const before = text.slice(0, first.offset);
  const comma = /,\s*$/.exec(before);
  if (comma && /^[}\]]/.test(text.slice(first.offset))) {
    return `${lineAndColumn(text, comma.index)}: trailing comma`;
  }
  const hidden = /^[\p{Cf}\p{Z}\0]/u.exec(text.slice(first.offset))?.[0].codePointAt(0);
  if (hidden !== undefined) {
    const name = HIDDEN[hidden] ?? "an invisible character";
    const point = hidden.toString(16).toUpperCase().padStart(4, "0");
    return `${lineAndColumn(text, first.offset)}: remove U+${point}, ${name}`;
  }
  const code = printParseErrorCode(first.error);
  const symbol = shown(text.slice(first.offset, first.offset + first.length));
  const fault =
    FAULTS[code] ?? `${symbol} is not JSON; property names and strings need double quotes`;
  return `${lineAndColumn(text, first.offset)}: ${fault}`;
}
