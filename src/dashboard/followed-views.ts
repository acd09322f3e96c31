/**
 * Produces the events of `api/follow`, by polling the cache for each view that a browser tab shows.
 * An event is `{ look, answer }` or `{ look, refused }`, where `look` is the view's index in the
 * request. It holds the complete response, so no state is kept for a client that reconnects.
 */
import { publish } from "../base/events/events.ts";
import type { Clock } from "../base/time/clock.ts";
import { refusedWith } from "./refusal.ts";
import type { ViewAnswer } from "./view-cache.ts";

/** How often the cache is polled. The cache decides how often a view is recomputed. */
const TICK_MS = 300;
/** A refused view is left out for this long, because finding the reason may be expensive. */
const TICKS_AFTER_REFUSAL = 10;
/** Matches the last fields of a response, which change even if its content has not. */
const REVISION_AND_TIME = /"revision":\d+,"now":"[^"]+"\}$/;

type ReadView = (name: string, query: URLSearchParams, signal: AbortSignal) => Promise<ViewAnswer>;
/** `fault` is an error for the server's log. */
type Update = { field: "answer" | "refused"; text: string; fault?: unknown };

/**
 * Yields each change of the views at `addresses`, such as `log?id=7`. It ends after `ms`, so that
 * the client reconnects and its rights are checked again. With an `ms` of 0, each view is read
 * once.
 */
export async function* followViews(
  addresses: readonly string[],
  readView: ReadView,
  { clock, signal, ms }: { clock: Clock; signal: AbortSignal; ms: number },
): AsyncGenerator<string, void> {
  const views = addresses.map((address, index) => {
    const read = createReader(address, readView, signal);
    return { index, read, pausedUntilTick: -1, lastText: "", lastContent: "" };
  });
  const endsAt = clock.monotonic() + ms;
  for (let tick = 0; !signal.aborted; tick += 1) {
    const dueViews = views.filter(({ pausedUntilTick }) => tick > pausedUntilTick);
    // All are read at once, and sent in order.
    const reads = dueViews.map((view) => ({ view, update: view.read().catch(refusalOf) }));
    for (const { view, update } of reads) {
      const { field, text, fault } = await update;
      if (field === "refused") view.pausedUntilTick = tick + TICKS_AFTER_REFUSAL;
      // A cheap check first: an unchanged view usually returns the same cached string.
      if (view.lastText === text) continue;
      view.lastText = text;
      const content = text.replace(REVISION_AND_TIME, "");
      if (view.lastContent === content) continue;
      view.lastContent = content;
      if (fault) publish("etask:loop:failed", { loop: "dashboard", error: fault });
      yield `{"look":${view.index},"${field}":${text}}`;
    }
    if (clock.monotonic() >= endsAt) return;
    await clock.sleep(TICK_MS, signal).catch(() => {});
  }
}

/** Creates a view's reader. A past moment (`at`) is read only once, and a log incrementally. */
function createReader(address: string, readView: ReadView, signal: AbortSignal) {
  const [name = "", queryText] = address.split(/\?(.*)/s, 2);
  const query = new URLSearchParams(queryText);
  let pastUpdate: Update | undefined;
  return async (): Promise<Update> => {
    if (pastUpdate) return pastUpdate;
    const { text, after = {} } = await readView(name, query, signal);
    const update = { field: "answer", text } as const;
    if (query.has("at")) pastUpdate = update;
    for (const [key, value] of Object.entries(after)) query.set(key, `${value}`);
    return update;
  };
}

function refusalOf(error: unknown): Update {
  const { status, body } = refusedWith(error);
  const text = JSON.stringify({ status, ...body });
  return { field: "refused", text, fault: status === 500 ? error : undefined };
}
