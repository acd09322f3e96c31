/** File descriptor of the lifeline: the pipe that connects a runner process to its worker. */
export const LIFELINE_FD = 4;

/** A runner's memory use relative to its limit. Each message is this word and a byte count. */
export type LifelineWord = "below" | "nearly" | "over";

/** Fraction of the limit from which V8 may abort a process without a message. */
export const NEARLY = 0.75;

/** Part of the limit that is reserved for memory outside the JavaScript heap. */
export const OTHER_BYTES: number = 64 * 1_048_576;

/** Parses the last message in `text`, the output received so far. */
export function lastWord(text: string): { word: LifelineWord; bytes: number } | undefined {
  const line = text.trimEnd().split("\n").at(-1) ?? "";
  const match = /^(below|nearly|over) (\d+)$/.exec(line);
  return match ? { word: match[1] as LifelineWord, bytes: Number(match[2]) } : undefined;
}
