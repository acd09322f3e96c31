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
