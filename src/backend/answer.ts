/** Waits for the answer to a signal, which the workflow writes into the signal's own record. */
import { keyRange } from "../store/range.ts";
import { requireSince } from "../store/read-since.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeSent, type SentRecord } from "../task/records/mail.ts";

/**
 * The answer under a key, as of `since` or later. With `until`, waits for it until that aborts.
 * `undefined` if there is none.
 */
export async function answerUnder(
  store: Store,
  key: string,
  since: Revision,
  until?: AbortSignal,
): Promise<SentRecord["answer"]> {
  const answerIn = (entry: Entry | undefined) => entry && readOr(entry, decodeSent)?.answer;
  const { entries, revision: after } = await store.range(keyRange(key), { limit: 1 });
  requireSince(since, after);
  if (answerIn(entries[0]) || !until) return answerIn(entries[0]);
  try {
    for await (const { events } of store.watch(keyRange(key), { after, signal: until })) {
      const [answer] = events.flatMap(
        (each) => (each.type === "put" && answerIn(each.entry)) || [],
      );
      if (answer) return answer;
    }
    return undefined;
  } catch (error) {
    if (!(error instanceof HistoryLostError)) throw error;
    return answerUnder(store, key, after, until);
  }
}
