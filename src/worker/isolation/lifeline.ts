/**
 * The *lifeline* is a pipe between a worker and a runner process, which runs isolated tasks. The
 * runner notices the worker's death when the pipe closes. In the other direction it reports its
 * memory use, in lines such as `nearly 420000000`. After a runner has died, the worker reads the
 * last line to tell whether it ran out of memory.
 */

/** The file descriptor of the lifeline in the runner process. */
export const LIFELINE_FD = 4;

/** A runner's memory use relative to its limit. Each message is this word and a byte count. */
export type LifelineWord = "below" | "nearly" | "over";

/** From this fraction of the limit on, V8 may abort the process without a message (`nearly`). */
export const NEARLY = 0.75;

/** Part of the limit that is reserved for memory outside the JavaScript heap. */
export const OTHER_BYTES: number = 64 * 1_048_576;

/** Parses the last message in `text`, the output received so far. */
export function lastWord(text: string): { word: LifelineWord; bytes: number } | undefined {
  const line = text.trimEnd().split("\n").at(-1) ?? "";
  const match = /^(below|nearly|over) (\d+)$/.exec(line);
  return match ? { word: match[1] as LifelineWord, bytes: Number(match[2]) } : undefined;
}
