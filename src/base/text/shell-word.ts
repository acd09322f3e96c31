import { printable } from "./printable.ts";

/**
 * Quotes a text as one word of a shell command that people may copy. Control characters become
 * escapes in `$'…'`, so that the word is the same after it was printed.
 */
export function shellWord(text: string): string {
  if (/^[\w./:@%+=,-]+$/.test(text)) return text;
  if (printable(text) === text) return `'${text.replaceAll("'", "'\\''")}'`;
  return `$'${Array.from(text, escaped).join("")}'`;
}

/** An option with its value, which stays that even if it looks like another option. */
export function shellOption(flag: string, value: string): string {
  return `${flag}${value.startsWith("-") ? "=" : " "}${shellWord(value)}`;
}

function escaped(character: string): string {
  if (printable(character) === character) return character.replace(/['\\]/, "\\$&");
  const bytes = new TextEncoder().encode(character);
  return Array.from(bytes, (byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
}
