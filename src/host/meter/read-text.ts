import { readFileSync } from "node:fs";
import { unlessThrows } from "../../base/unless-throws.ts";

/** Reads a small file completely; `undefined` if it is missing or unreadable. */
export type ReadText = (path: string) => string | undefined;

/** {@link ReadText} for kernel files, which are in memory, so that a synchronous read is fast. */
export const readKernelFile: ReadText = (path) => {
  return unlessThrows(() => readFileSync(path, "latin1"));
};

/** Parses a file that contains just a number; `undefined` for anything else, such as `max`. */
export function numberIn(text: string | undefined): number | undefined {
  const number = text === undefined || text.trim() === "" ? Number.NaN : Number(text);
  return Number.isFinite(number) ? number : undefined;
}

/** The number in the line `{name} {number}`. */
export function numberNamed(name: string, text: string | undefined): number | undefined {
  const line = text?.split("\n").find((each) => each.startsWith(`${name} `));
  return numberIn(line?.slice(name.length + 1));
}
