/** Watches and notifications, as the tests of hints observe them. */
import { vi } from "vitest";
import { Connection } from "../../../src/store/postgres/connection.ts";
import { Statements } from "../../../src/store/postgres/statements.ts";
import { channelOf } from "../../../src/store/postgres/url.ts";
import { eventsIn } from "../../../src/store/postgres/wire.ts";
import { type KeyRange, keyRange } from "../../../src/store/range.ts";
import type { Revision, Store, WatchEvent } from "../../../src/store/store.ts";
import { HANG_MS } from "../../support/hang.ts";
import type { PostgresServer } from "../../support/postgres-server.ts";
import { connect, putText } from "./support.ts";

/** Starts a watch. The function returns its next batches, until they have `count` events. */
export function followEvents(store: Store, range: KeyRange, after: Revision, signal?: AbortSignal) {
  const batches = store.watch(range, { after, ...(signal && { signal }) })[Symbol.asyncIterator]();
  return async (count = 1): Promise<WatchEvent[]> => {
    const events: WatchEvent[] = [];
    while (events.length < count) {
      const batch = await batches.next();
      if (batch.done) break;
      events.push(...batch.value.events);
    }
    return events;
  };
}

/** The same, but the function returns only the keys. */
export function follow(...watch: Parameters<typeof followEvents>) {
  const next = followEvents(...watch);
  return async (count = 1): Promise<string[]> => (await next(count)).map(({ key }) => key);
}

/** The events of `range` that the log of the schema `s` has, read without a store. */
export async function loggedEvents(
  server: PostgresServer,
  s: string,
  range: KeyRange,
  after: Revision,
): Promise<WatchEvent[]> {
  const bounds = `{${range.start},${range.end}}`;
  const [row] = await server.sql(`select * from ${s}.changes(${after}, '${bounds}')`);
  const events = eventsIn(String(row?.events ?? ""), "hex");
  if (row?.reached === row?.newest) return events;
  return [...events, ...(await loggedEvents(server, s, range, Number(row?.reached)))];
}

/**
 * Makes `reader` listen. The function resolves when it has been notified of all that `writer` has
 * committed, which costs one read of the log. `signal` ends the watch that it uses.
 */
export async function startListening(reader: Store, writer: Store, signal?: AbortSignal) {
  using listens = vi.spyOn(Connection.prototype, "listen");
  const next = follow(reader, keyRange("mark"), await putText(writer, "mark"), signal);
  await vi.waitUntil(() => listens.mock.settledResults[0]?.type === "fulfilled", HANG_MS);
  const catchUp = async (): Promise<Revision> => {
    const revision = await putText(writer, "mark");
    await next();
    return revision;
  };
  await catchUp();
  return catchUp;
}

/** Counts the reads of the log by all stores of this thread. */
export function countLogReads() {
  const spy = vi.spyOn(Statements.prototype, "rows");
  return {
    /** Those since the last call. */
    take(): number {
      const reads = spy.mock.calls.filter(([{ text }]) => text.includes(".changes("));
      spy.mockClear();
      return reads.length;
    },
    [Symbol.dispose]: () => spy.mockRestore(),
  };
}

/** A connection that receives and sends the notifications of the store at `url`. */
export async function openChannel(url: string) {
  const channel = channelOf(new URL(url).searchParams.get("schema") ?? "etask");
  const client = await connect(url);
  const payloads: string[] = [];
  client.on("notification", ({ payload = "" }) => payloads.push(payload));
  await client.query(`listen "${channel}"`);
  return {
    payloadOf: (revision: Revision) =>
      vi.waitUntil(() => payloads.find((payload) => payload.startsWith(`${revision}`)), HANG_MS),
    send: (payload: string) => client.query("select pg_notify($1, $2)", [channel, payload]),
    [Symbol.asyncDispose]: () => client.end(),
  };
}
