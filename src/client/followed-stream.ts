/** A task's stream as it arrives over HTTP. */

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
 * The frames from `after` on. If the server refuses a later cursor (410), as after a failover, it
 * resets each part that it has yielded, and starts over. It cannot take back what came before
 * `after`, so such a reader gets the refusal.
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
