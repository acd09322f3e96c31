/**
 * Quotes values for the shell commands that etask suggests in its messages, such as `etask tasks
 * retry ID`. People copy these commands, so a quoted value must mean the same in dash, bash and
 * zsh, and must contain no control characters that a terminal would act on.
 *
 * A harmless text stays as it is, and other printable text gets single quotes. Text with control
 * characters is written as `"$(printf '…')"` with escapes.
 */
import { printable, printableJson } from "./printable.ts";

/** A leading `=` needs quotes, because zsh replaces such a word by the path of a program. */
const NEEDS_NO_QUOTES = /^(?!=)[\w./:@%+=,-]+$/;
/** No program gets a NUL in its arguments, and half a surrogate pair has no bytes in UTF-8. */
const IMPOSSIBLE_IN_ARGUMENT = /[\0\p{Cs}]/u;
/** Special to `printf`, or to some shell even within `"$('…')"`. */
const SPECIAL = /[\\'"`$!]/;
const PRINTF_ESCAPES: Readonly<Record<string, string>> = { "\n": "\\n", "\t": "\\t", "%": "%%" };

/**
 * Quotes a text as one word of a shell command that people may copy. For a text that cannot be an
 * argument, the word makes the shell refuse the command, which would otherwise act on another text.
 */
export function shellWord(text: string): string {
  if (NEEDS_NO_QUOTES.test(text)) return text;
  if (IMPOSSIBLE_IN_ARGUMENT.test(text)) {
    const refusal = `no shell can pass ${printableJson(JSON.stringify(text))}, so use the API`;
    // `${NAME?message}` makes the shell fail with the message, because the variable is not set.
    return `\${ETASK_REFUSED?${quoted(refusal)}}`;
  }
  if (printable(text) === text) return quoted(text);
  // `printf` is used because dash has no $'…'. Trailing line breaks are added separately.
  const characters = Array.from(text);
  const length = characters.findLastIndex((character) => character !== "\n") + 1;
  const format = characters.slice(0, length).map(escaped).join("");
  return `"$(printf '${format}')"${lineBreaks(characters.length - length)}`;
}

/** Formats `--flag value`, or `--flag=value` if the value would look like another option. */
export function shellOption(flag: string, value: string): string {
  return `${flag}${value.startsWith("-") ? "=" : " "}${shellWord(value)}`;
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/** A character in the format of `printf`. */
function escaped(character: string, index: number): string {
  const named = PRINTF_ESCAPES[character];
  if (named !== undefined) return named;
  // `printf` takes a leading dash for an option.
  const isSpecial = SPECIAL.test(character) || (character === "-" && index === 0);
  if (printable(character) === character && !isSpecial) return character;
  const bytes = new TextEncoder().encode(character);
  return Array.from(bytes, (byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
}

/**
 * Shell code for `count` line breaks at the end of a word. `$(…)` drops trailing line breaks, so
 * each is taken from `IFS` (space, tab, line break) without its first two characters. In zsh, `IFS`
 * also ends with a NUL, which cuts the argument off after the first one. So zsh alone gets the
 * other line breaks beforehand.
 */
function lineBreaks(count: number): string {
  const forZsh = count > 1 ? `\${ZSH_VERSION+$'${"\\n".repeat(count - 1)}'}` : "";
  return forZsh + `"\${IFS#??}"`.repeat(count);
}
