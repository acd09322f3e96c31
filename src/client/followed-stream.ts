/**
 * Turns a task's stream, as it arrives over HTTP, into a `StreamReader`. Both the dashboard's
 * client and the task feed's client use it.
 *
 * The server sends *frames*: the stream's events, each with a cursor to resume from, plus `open`
 * and `end`. Every event belongs to a *part*, a group of chunks that a `reset` event tells the
 * reader to discard together.
 */

import type { StreamEvent, StreamReader } from "../task/define/stream.ts";
import type { FollowOptions } from "./events.ts";

/** Options for following a stream. */
export interface FollowFromOptions extends FollowOptions {
  /** The cursor of the last event that you have. Default: from the start. */
  readonly after?: string | undefined;
}

/** What the server sends. Each connection begins with `open`. */
export type StreamFrame<Chunk = unknown> =
  | StreamEvent<Chunk>
  | { readonly type: "open" }
  | { readonly type: "end"; readonly state: StreamReader<Chunk>["ended"] };

/** Most parts that are remembered. With more, a refused cursor throws instead of resetting them. */
const PARTS_MAX = 10_000;

/**
 * Yields the frames from `framesAfter`, and recovers if the server refuses the cursor on a
 * reconnect (410), as after a failover that lost events. It then yields a reset for each part so
 * far, and reads the stream again from its start.
 *
 * If the caller resumed with `after`, the parts before that cursor are unknown and cannot be reset,
 * so the 410 is thrown instead.
 */
export async function* startingOver<Chunk>(
  framesAfter: (after: string | undefined) => AsyncIterable<StreamFrame<Chunk>>,
  after: string | undefined,
): AsyncGenerator<StreamFrame<Chunk>, void> {
  if (after) return yield* framesAfter(after);
  for (;;) {
    const parts = new Map<string, { task: string; step: string | undefined }>();
    let cursor: string | undefined;
    try {
      for await (const frame of framesAfter(undefined)) {
        if ("cursor" in frame && parts.size <= PARTS_MAX) {
          cursor = frame.cursor;
          if (frame.type === "reset") parts.delete(frame.part);
          else parts.set(frame.part, { task: frame.task, step: frame.step });
        }
        yield frame;
      }
      return;
    } catch (error) {
      if (Object(error).status !== 410 || !cursor || parts.size > PARTS_MAX) throw error;
    }
    // The resets carry the refused cursor, so a caller that resumes from one gets the 410 again.
    for (const [part, { task, step }] of parts) {
      yield { type: "reset", part, task, ...(step !== undefined && { step }), cursor };
    }
  }
}

/** Yields the events among the frames, and notes how the task ended. */
export function readerOfFrames<Chunk>(
  frames: () => AsyncIterable<StreamFrame<Chunk>>,
): StreamReader<Chunk> {
  const reader = {
    ended: undefined as StreamReader<Chunk>["ended"],
    async *[Symbol.asyncIterator]() {
      for await (const frame of frames()) {
        if ("cursor" in frame) yield frame;
        if (frame.type !== "end") continue;
        reader.ended = frame.state;
        return;
      }
    },
  };
  return reader;
}
