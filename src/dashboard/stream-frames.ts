/**
 * Sends a task's stream over HTTP, for the dashboard and the task feed. `streamFrames` reads the
 * stream as frames: `open`, then each stored event, then `end`. `openFrames` turns frames into
 * server-sent events whose ids are cursors, so that a client can resume after reconnecting.
 */

import type { App } from "../app/app.ts";
import { readerOfEvents, streamEvents } from "../backend/stream-reader.ts";
import { StreamWatch } from "../backend/stream-watch.ts";
import { onAbort } from "../base/async/aborted.ts";
import { systemClock } from "../base/time/clock.ts";
import type { NotFollowed } from "../client/feed-answers.ts";
import type { StreamFrame } from "../client/followed-stream.ts";
import { whileAvailable } from "../diagnosis/availability.ts";
import type { Store } from "../store/store.ts";
import type { Located } from "../task/read/locate-task.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import type { LiveSource, SentEvent } from "./live.ts";

/**
 * The time limit of a poll, which could otherwise wait long for a task that a user's transaction
 * has requested but that does not exist yet. The next poll continues at the cursor.
 */
const POLL_MS_MAX = 3_000;

/** The stream that a request asks for. */
export interface AskedStream {
  readonly id: string;
  readonly name: string;
  readonly after: string | null;
  /** Whether to wait for events that are not stored yet. */
  readonly follow: boolean;
  /** The store at the task's end, to be read instead of the present. */
  readonly past?: Store;
  /** Throws unless the sender may read this task. No later task with its id is read. */
  readonly checkTask: (found: Located<StoredTask>) => void;
  /** Throws unless the sender may read this chunk. */
  readonly checkChunk?: (value: unknown, task: string) => Promise<void>;
}

/** `open`, the events after the cursor, and `end` once the task has ended. */
export function streamFrames(app: App, asked: AskedStream): LiveSource<StreamFrame> {
  return async function* (given) {
    const pollTimeout = new AbortController();
    const cancel = asked.follow
      ? undefined
      : systemClock.after(POLL_MS_MAX, () => pollTimeout.abort());
    const signal = AbortSignal.any([given, pollTimeout.signal]);
    const opened = Promise.withResolvers<StoredTask>();
    const options = { signal, follow: asked.follow, ...(asked.after && { after: asked.after }) };
    const { parts } = app.services;
    const streams = asked.past ? new StreamWatch(asked.past, parts.streams.runtime) : parts.streams;
    const onOpen = (found: Located<StoredTask>) => {
      asked.checkTask(found);
      opened.resolve(found.value);
    };
    const reader = readerOfEvents(asked.name, options, (name) =>
      streamEvents({ ...parts, streams }, asked.id, name, options, onOpen),
    );
    const events = reader[Symbol.asyncIterator]();
    // Also close on abort: `finally` never runs if the client stops pulling.
    const close = () => void events.return?.().catch(() => {});
    const removeListener = onAbort(signal, close);
    try {
      const first = events.next();
      await whileAvailable(app.checkedStore, systemClock, Promise.race([opened.promise, first]));
      yield { type: "open" };
      for (let next = await first; !next.done; next = await events.next()) {
        const event = next.value;
        if (event.type === "chunk") await asked.checkChunk?.(event.value, event.task);
        yield event;
      }
      if (reader.ended && !signal.aborted) yield { type: "end", state: reader.ended };
    } finally {
      cancel?.();
      removeListener();
      close();
    }
  };
}

/**
 * The frames as events whose ids are their cursors. Rejects if the stream cannot be opened, so that
 * the response has a status. A later error becomes the last frame.
 */
export async function openFrames(
  source: LiveSource<StreamFrame>,
  request: Request,
  refusalOf: (error: unknown) => NotFollowed,
): Promise<LiveSource<SentEvent>> {
  const stop = new AbortController();
  onAbort(request.signal, () => stop.abort());
  const frames = source(stop.signal)[Symbol.asyncIterator]();
  const first = await frames.next().catch((error: unknown) => {
    stop.abort();
    throw error;
  });
  async function* events(): AsyncGenerator<SentEvent, void> {
    try {
      for (let next = first; !next.done; next = await frames.next()) {
        const data = JSON.stringify(next.value);
        yield "cursor" in next.value ? { id: next.value.cursor, data } : data;
      }
    } catch (error) {
      yield JSON.stringify({ type: "refused", ...refusalOf(error) });
    }
  }
  return (signal) => {
    onAbort(signal, () => stop.abort());
    return events();
  };
}

/** `Last-Event-ID` takes precedence, because an `EventSource` reconnects with its original URL. */
export function cursorIn({ headers, url }: Request): string | null {
  return headers.get("last-event-id") || new URL(url).searchParams.get("after");
}
