import type { App } from "../../../src/index.ts";
import type { Revision } from "../../../src/store/store.ts";
import { parseTaskKey, tasksRange } from "../../../src/task/keys/keyspace.ts";
import { decodeState } from "../../../src/task/records/decode.ts";
import type { StateRecord } from "../../../src/task/records/state-record.ts";

/** A state that a task had from a revision on. */
export interface PastState {
  readonly id: string;
  readonly revision: Revision;
  readonly state: StateRecord;
}

/** Every state of any task in the store's history after `after`, in order, up to now. */
export async function* statesAfter(app: App, after: Revision): AsyncGenerator<PastState, void> {
  const ending = new AbortController();
  // The marker is the end of the history: everything before it has been delivered when it comes.
  const marker = await app.tasks.enqueue("history.marker", 0, { queue: "nobody" });
  const options = { after, signal: ending.signal };
  for await (const { events } of app.store.watch(tasksRange(""), options)) {
    for (const event of events) {
      const key = parseTaskKey(event.key);
      if (key?.id === marker.id) ending.abort();
      if (key?.part !== "state" || event.type !== "put") continue;
      const state = decodeState(event.entry.value);
      yield { id: key.id, revision: event.modRevision, state };
    }
  }
  await app.broker.remove(marker.id);
}

/** Every state that each task ever had, in order, from the store's history after `after`. */
export async function stateHistory(app: App, after: Revision): Promise<Map<string, StateRecord[]>> {
  const histories = new Map<string, StateRecord[]>();
  const { revision: last } = await app.backend.list({ limit: 1 });
  for await (const { id, revision, state } of statesAfter(app, after)) {
    if (revision > last) continue;
    const states = histories.get(id) ?? [];
    states.push(state);
    histories.set(id, states);
  }
  return histories;
}
