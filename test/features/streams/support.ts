import { listAll } from "../../../src/coordination/follower.ts";
import { defineStream, type Store, type StreamEvent, type TaskHandle } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";

export const text = defineStream<string>("text");

export type Event = StreamEvent<string>;

/** Reads to the end; `events` grows meanwhile. */
export async function collect(reader: AsyncIterable<Event>, events: Event[] = []) {
  for await (const event of reader) events.push(event);
  return events;
}

/** What a reader shows after these events. */
export function shownAfter(events: readonly Event[]): string[] {
  let chunks: (Event & { type: "chunk" })[] = [];
  for (const event of events) {
    if (event.type === "chunk") chunks.push(event);
    else chunks = chunks.filter(({ part }) => part !== event.part);
  }
  return chunks.map(({ value }) => value);
}

/** The values of the events, with "reset" for each reset. */
export function summary(events: readonly Event[]): string[] {
  return events.map((event) => (event.type === "chunk" ? event.value : "reset"));
}

/** What a reader gets that starts now and does not wait. */
export async function storedOf(handle: TaskHandle, after?: string): Promise<string[]> {
  return summary(await collect(handle.stream(text, { after, follow: false })));
}

export async function keysUnder(store: Store, prefix: string): Promise<string[]> {
  return (await listAll(store, prefixRange(prefix))).entries.map(({ key }) => key);
}
