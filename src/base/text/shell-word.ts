/**
 * The quoting of every command that etask advises. A word means the same in dash, bash and zsh, and
 * has no character that a terminal would obey, so it is still the same after it was printed.
 */
import { printable, printableJson } from "./printable.ts";

/** zsh replaces a word that begins with `=` by the path of a program. */
const PLAIN = /^(?!=)[\w./:@%+=,-]+$/;
/** No program gets a NUL in its arguments, and half a surrogate pair has no bytes in UTF-8. */
const NO_ARGUMENT = /[\0\p{Cs}]/u;
/** Special to `printf`, or to some shell even within `"$('…')"`. */
const SPECIAL = /[\\'"`$!]/;
const NAMED: Readonly<Record<string, string>> = { "\n": "\\n", "\t": "\\t", "%": "%%" };

/**
 * Quotes a text as one word of a shell command that people may copy. For a text that cannot be an
 * argument, the word makes the shell refuse the command, which would otherwise act on another text.
 */
export function shellWord(text: string): string {
  if (PLAIN.test(text)) return text;
  if (NO_ARGUMENT.test(text)) {
    const refusal = `no shell can pass ${printableJson(JSON.stringify(text))}, so use the API`;
    return `\${ETASK_REFUSED?${quoted(refusal)}}`;
  }
  if (printable(text) === text) return quoted(text);
  // dash has no $'…'.
  const characters = Array.from(text);
  const length = characters.findLastIndex((character) => character !== "\n") + 1;
  const format = characters.slice(0, length).map(escaped).join("");
  return `"$(printf '${format}')"${lineBreaks(characters.length - length)}`;
}

/** An option with its value, which stays that even if it looks like another option. */
export function shellOption(flag: string, value: string): string {
  return `${flag}${value.startsWith("-") ? "=" : " "}${shellWord(value)}`;
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/** A character in the format of `printf`. */
function escaped(character: string, index: number): string {
  const named = NAMED[character];
  if (named !== undefined) return named;
  // `printf` takes a leading dash for an option.
  const isSpecial = SPECIAL.test(character) || (character === "-" && index === 0);
  if (printable(character) === character && !isSpecial) return character;
  const bytes = new TextEncoder().encode(character);
  return Array.from(bytes, (byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
}

/**
 * The line breaks that end a word. `$(…)` drops those, so they come from `IFS`: space, tab and line
 * break. zsh adds a NUL, which ends the argument, so it gets all but one of them beforehand.
 */
function lineBreaks(count: number): string {
  const forZsh = count > 1 ? `\${ZSH_VERSION+$'${"\\n".repeat(count - 1)}'}` : "";
  return forZsh + `"\${IFS#??}"`.repeat(count);
}
