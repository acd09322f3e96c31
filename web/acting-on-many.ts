/** Actions on all items that match a filter. The first render does not need them. */
import { addSkipped } from "../src/broker/retry/skipped.ts";
import { type Act, type Acted, DashboardError } from "../src/client/index.ts";
import { ignoresForm, messageOf, notice, outcomeText, say, working } from "./acting.ts";
import { client } from "./state.ts";

/** A retry counts this many tasks for its question, and the warnings of those between them. */
const COUNTED_MAX = 10_000;
const NOTHING: Acted = { done: 0, refused: [], ids: [], cursor: undefined };

/** What an action would do, and the request that does no more than that. */
export interface Trial {
  readonly would: Acted;
  readonly pinned: Act;
}

/** Counts the tasks for a question. Those that match only later stay out of its action. */
export async function tryOut(request: Act): Promise<Trial | undefined> {
  if (ignoresForm(request)) return undefined;
  try {
    // Selected tasks are pinned by their own revisions.
    const asOf = "tasks" in request ? undefined : (await client.value.get("session")).revision;
    const pinned = { ...request, asOf } as Act;
    let would = NOTHING;
    do would = await withNextPart(would, { ...pinned, dryRun: true } as Act);
    while (request.action === "retry" && would.cursor && would.done < COUNTED_MAX);
    return { would, pinned };
  } catch (error) {
    notice.value = { text: messageOf(error), bad: true };
    return undefined;
  }
}

/**
 * Executes an action on many items, a thousand at a time, until all are done, a request fails or
 * the user stops it. Resolves to `undefined` unless all are done.
 */
export async function actOnAll(request: Act, done: string): Promise<Acted | undefined> {
  if (ignoresForm(request)) return undefined;
  let [all, isStopped] = [NOTHING, false];
  const stop = () => {
    isStopped = true;
  };
  const soFar = () => outcomeText({ ...all, ids: [] }, done);
  try {
    do {
      notice.value = { text: all === NOTHING ? "Working…" : `${soFar()} so far…`, stop };
      all = await withNextPart(all, request);
    } while (all.cursor !== undefined && !isStopped);
  } catch (error) {
    notice.value = { text: interruptedText(soFar(), error), bad: true, stays: true };
    return undefined;
  }
  if (all.cursor !== undefined) {
    notice.value = { text: `${soFar()}, the rest not: you have stopped it.`, stays: true };
    return undefined;
  }
  say({ ...all, ids: [] }, done);
  return isStopped ? undefined : all;
}

/** Only a refusal proves that the last request has changed nothing. */
function interruptedText(outcome: string, error: unknown): string {
  const why = messageOf(error).replace(/\.?$/, ".");
  if (error instanceof DashboardError && error.status < 500) {
    return `${outcome}, the rest not: ${why}`;
  }
  return `${outcome}, the rest not confirmed: ${why} Repeat the action for what is left.`;
}

/** Sends the request for the items after those of `before`, and adds up the two answers. */
async function withNextPart(before: Acted, request: Act): Promise<Acted> {
  const { cursor } = before;
  const part = await working(client.value.act({ ...request, ...(cursor && { cursor }) } as Act));
  // Each answer about a group has all of its skipped tasks.
  const { skippedFor = [], cautioned = [] } = request.action === "retryGroup" ? NOTHING : before;
  return {
    done: before.done + part.done,
    requested: (before.requested ?? 0) + (part.requested ?? 0),
    refused: [...before.refused, ...part.refused],
    ids: before.ids.length > 0 ? before.ids : part.ids,
    skippedFor: (part.skippedFor ?? []).reduce(addSkipped, [...skippedFor]),
    cautioned: [...cautioned, ...(part.cautioned ?? [])],
    cursor: part.cursor,
  };
}
