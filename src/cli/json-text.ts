/** Reads JSON that users type or save. Errors name the position and the cause. */
import { type ParseError, parse, printParseErrorCode } from "jsonc-parser";
import { InvalidOptionsError } from "../base/errors.ts";
import { lineAndColumn, requireExactNumbers } from "../base/values/exact-numbers.ts";
import { shown } from "../base/values/options.ts";

/** A plain description for each error code of `jsonc-parser`. */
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

/** Descriptions of invisible characters, by code point. */
const HIDDEN: Readonly<Record<number, string>> = {
  0: "which suggests that the text mixes UTF-8 and UTF-16",
  160: "a no-break space",
  65279: "a byte-order mark",
};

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

/**
 * Describes the first syntax error with its line and column. `JSON.parse` has already failed, and
 * the text is parsed again with `jsonc-parser`, which reports the cause and the offset.
 */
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
