/** Actions on all items that match a filter. The first render does not need them. */
import type { Act, Acted, SeenTask } from "../src/client/index.ts";
import { messageOf, notice, outcomeText, say, send } from "./acting.ts";
import { client } from "./state.ts";

/** What an action would do, and the request that does no more than that. */
interface Trial {
  readonly would: Acted;
  readonly pinned: Act;
}

/** Counts the tasks for a question. Those that match only later stay out of its action. */
export async function tryOut(request: Act): Promise<Trial | undefined> {
  try {
    const { revision } = await client.value.get("session");
    const pinned = { ...request, asOf: revision } as Act;
    return { would: await client.value.act({ ...pinned, dryRun: true } as Act), pinned };
  } catch (error) {
    notice.value = { text: messageOf(error), bad: true };
    return undefined;
  }
}

/**
 * Executes an action on many items, a thousand at a time, until all are done or the user stops it.
 */
export async function actOnAll(request: Act, done: string): Promise<Acted | undefined> {
  let [count, requested, isStopped] = [0, 0, false];
  const refused: Acted["refused"][number][] = [];
  const warned = new Set<string>();
  const cautioned = new Map<string, SeenTask>();
  const stop = () => {
    isStopped = true;
  };
  let cursor: string | undefined;
  do {
    const acted = await send({ ...request, ...(cursor && { cursor }) } as Act);
    if (!acted) return undefined;
    count += acted.done;
    requested += acted.requested ?? 0;
    refused.push(...acted.refused);
    for (const id of acted.warned ?? []) warned.add(id);
    for (const task of acted.cautioned ?? []) cautioned.set(task.id, task);
    cursor = acted.cursor;
    const soFar = outcomeText({ done: count, requested, ids: [] }, done);
    notice.value = { text: `${soFar} so far…`, stop };
  } while (cursor !== undefined && !isStopped);
  const skipped = { warned: [...warned], cautioned: [...cautioned.values()] };
  const all = { done: count, requested, refused, ids: [], cursor, ...skipped };
  say(all, done);
  return isStopped ? undefined : all;
}
