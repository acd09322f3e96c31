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

/** A repetition within this time after an action is taken for a slip. */
export const TWICE_MS = 500;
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

/** Reports the outcome of an action. */
export function say(acted: Acted, done: string): void {
  const [[first], skipped] = [acted.refused, skippedText(acted)];
  const outcome = outcomeText(acted, done);
  notice.value = first
    ? { text: `${outcome}; ${shortId(first.id)}: ${first.why}${skipped}`, bad: true }
    : { text: `${outcome}.${skipped}`, bad: skipped !== "" };
}

/** What has happened according to the server. `done` is the word for what was asked for. */
export function outcomeText(
  { done: count, ids: [id], requested = 0, enqueued }: Omit<Acted, "refused" | "cursor">,
  done: string,
): string {
  if (id && enqueued) {
    const has = enqueued === "joined" ? "already has this key" : "now has this input";
    return `No task was created: ${shortId(id)} ${has}`;
  }
  const what = (part: number) => (count === 1 && id ? shortId(id) : part.toLocaleString("en"));
  const changed = `${what(count - requested)} ${done}`;
  if (requested === 0) return changed;
  const asked = `${what(requested)} asked to stop`;
  return requested === count ? asked : `${changed}, ${asked}`;
}

/** Resolves to `undefined` if the request has failed, and reports that. */
export async function send(request: Act): Promise<Acted | undefined> {
  try {
    return await client.value.act(request);
  } catch (error) {
    notice.value = { text: messageOf(error), bad: true };
    return undefined;
  }
}

/** The text for a failed request. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
