/** The chunks that every contender writes. */
import { setTimeout as sleep } from "node:timers/promises";

/** Of each stream. */
export const CHUNKS_PER_SECOND = 50;

/** When a stream is written, by {@link now}. */
export interface Span {
  readonly from: number;
  readonly ms: number;
}

/** About as large as a few words of a model. */
export interface Chunk {
  readonly index: number;
  readonly dueAt: number;
}

/** A contender in one process. */
export interface Streamer {
  /** Starts a task that calls {@link writeChunks}, and yields its chunks. */
  read(span: Span): AsyncIterable<Chunk>;
}

/** Milliseconds on a clock that all processes of the machine share. */
export function now(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Resolves no earlier than `time`. */
export async function until(time: number): Promise<void> {
  while (now() < time) await sleep(Math.max(0, time - now()));
}

/** Writes each chunk when it is due. A writer that falls behind omits the last ones. */
export async function writeChunks(
  { from, ms }: Span,
  write: (chunk: Chunk) => Promise<unknown>,
): Promise<void> {
  for (let index = 0; ; index += 1) {
    const dueAt = from + (index * 1_000) / CHUNKS_PER_SECOND;
    await until(dueAt);
    if (now() >= from + ms) return;
    await write({ index, dueAt });
  }
}
