/** Executes a user's actions and reports their outcome. */
import { signal } from "@preact/signals";
import type { Act, Acted } from "../src/client/index.ts";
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
export async function act(request: Act, done: string): Promise<void> {
  const key = JSON.stringify(request);
  if (underWay.has(key)) return;
  underWay.add(key);
  const acted = await send(request);
  if (acted) say(acted, done);
  setTimeout(() => underWay.delete(key), TWICE_MS);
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
export async function actOnAll(request: Act, done: string): Promise<void> {
  let [count, isStopped] = [0, false];
  const refused: Acted["refused"][number][] = [];
  const warned = new Set<string>();
  const stop = () => {
    isStopped = true;
  };
  let cursor: string | undefined;
  do {
    const acted = await send({ ...request, ...(cursor && { cursor }) } as Act);
    if (!acted) return;
    count += acted.done;
    refused.push(...acted.refused);
    for (const id of acted.warned ?? []) warned.add(id);
    cursor = acted.cursor;
    notice.value = { text: `${count.toLocaleString("en")} ${done} so far…`, stop };
  } while (cursor !== undefined && !isStopped);
  say({ done: count, refused, ids: [], cursor, warned: [...warned] }, done);
}

/** Says which tasks a bulk retry leaves out; empty if there are none. */
export function skippedText({ warned = [] }: Acted): string {
  if (warned.length === 0) return "";
  const some = warned.slice(0, 3).map(shortId).join(", ") + (warned.length > 3 ? ", …" : "");
  return ` ${warned.length} skipped because of warnings (${some}). Retry each one to see its plan.`;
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
