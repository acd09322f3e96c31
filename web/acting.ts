/** Executes a user's actions and reports their outcome. */
import { signal } from "@preact/signals";
import type { Act, Acted, SeenTask } from "../src/client/index.ts";
import { shortId } from "./ids.ts";
import { client } from "./state.ts";

/** The last message about an action. */
export const notice = signal<
  | {
      readonly text: string;
      readonly bad?: boolean;
      /** Set while the action continues; stops it. */
      readonly stop?: () => void;
    }
  | undefined
>(undefined);

const TWICE_MS = 500;
const underWay = new Set<string>();

/** Executes an action and reports its outcome. A double click counts once. */
export async function act(request: Act, done: string): Promise<Acted | undefined> {
  const key = JSON.stringify(request);
  if (underWay.has(key)) return undefined;
  underWay.add(key);
  const acted = await send(request);
  if (acted) say(acted, done);
  setTimeout(() => underWay.delete(key), TWICE_MS);
  return acted;
}

/** Executes an action of a form, which says itself why it was refused: that is returned. */
export async function actOrSay(request: Act, done: string): Promise<string | undefined> {
  try {
    const acted = await client.value.act(request);
    if (acted.refused.length === 0) say(acted, done);
    return acted.refused[0]?.why;
  } catch (error) {
    return messageOf(error);
  }
}

/** Asks how many items would be affected, with the first of them, before anything is done. */
export function tryOut(request: Act): Promise<Acted | undefined> {
  return send({ ...request, dryRun: true } as Act);
}

/**
 * Executes an action on many items, a thousand at a time, until all are done or the user stops it.
 */
export async function actOnAll(request: Act, done: string): Promise<Acted | undefined> {
  let [count, isStopped] = [0, false];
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
    refused.push(...acted.refused);
    for (const id of acted.warned ?? []) warned.add(id);
    for (const task of acted.cautioned ?? []) cautioned.set(task.id, task);
    cursor = acted.cursor;
    notice.value = { text: `${count.toLocaleString("en")} ${done} so far…`, stop };
  } while (cursor !== undefined && !isStopped);
  const skipped = { warned: [...warned], cautioned: [...cautioned.values()] };
  const all = { done: count, refused, ids: [], cursor, ...skipped };
  say(all, done);
  return isStopped ? undefined : all;
}

/** Says which tasks a bulk retry leaves out; empty if there are none. */
export function skippedText({ warned = [], cautioned = [] }: Acted): string {
  const mayBeDone = new Set(cautioned.map(({ id }) => id));
  const withWarnings = warned.filter((id) => !mayBeDone.has(id));
  return (
    skippedFor(withWarnings, "of warnings", "Retry each one to see its plan.") +
    skippedFor([...mayBeDone], "their work may be done", "Check each one, and resolve it if so.")
  );
}

function skippedFor(ids: readonly string[], why: string, next: string): string {
  if (ids.length === 0) return "";
  const some = ids.slice(0, 3).map(shortId).join(", ") + (ids.length > 3 ? ", …" : "");
  return ` ${ids.length} skipped because ${why} (${some}). ${next}`;
}

function say(acted: Acted, done: string): void {
  const [[first], [id], skipped] = [acted.refused, acted.ids, skippedText(acted)];
  const what = acted.done === 1 && id ? shortId(id) : acted.done.toLocaleString("en");
  notice.value = first
    ? { text: `${what} ${done}; ${shortId(first.id)}: ${first.why}${skipped}`, bad: true }
    : { text: `${what} ${done}.${skipped}`, bad: skipped !== "" };
}

async function send(request: Act): Promise<Acted | undefined> {
  try {
    return await client.value.act(request);
  } catch (error) {
    notice.value = { text: messageOf(error), bad: true };
    return undefined;
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
