/** The actions of forms. The first render does not need them. */
import { ulid } from "ulid";
import { remember } from "../src/base/collections/remember.ts";
import type { Act } from "../src/client/index.ts";
import { isUnanswered, messageOf, notice, say, withoutRevisions } from "./acting.ts";
import { client } from "./state.ts";

const UNCONFIRMED_MAX = 100;

/** The ids of the requests that have not succeeded, by their content. They outlive their forms. */
const unconfirmed = new Map<string, string>();

/** Whether this content was sent before, and may have arrived. */
export function isUnconfirmed(content: object): boolean {
  return unconfirmed.has(JSON.stringify(content));
}

/**
 * Sends something that must not happen twice. The same content gets the same id until it has
 * succeeded, so that the server recognizes a repetition. Returns the reason for a failure.
 */
export async function sendOnce(
  content: object,
  send: (id: string) => Promise<void>,
): Promise<string | undefined> {
  const key = JSON.stringify(content);
  const earlier = unconfirmed.get(key);
  const id = earlier ?? ulid();
  remember(unconfirmed, key, id, UNCONFIRMED_MAX);
  try {
    await send(id);
  } catch (error) {
    const mayHaveArrived = isUnanswered(error) || Object(error).status >= 500;
    if (mayHaveArrived) return `${messageOf(error)} It is safe to send this again, unchanged.`;
    if (!earlier) unconfirmed.delete(key);
    return messageOf(error);
  }
  unconfirmed.delete(key);
  // The user may have meant a second one.
  if (earlier) notice.value = { text: `${notice.value?.text} Your tries count as one.` };
  return undefined;
}

/** Executes an action of a form, which says itself why it was refused: that is returned. */
export async function actOrSay(request: Act, done: string): Promise<string | undefined> {
  if (request.action === "enqueue" || request.action === "trigger") {
    return sendOnce(request, async (requestId) =>
      say(await client.value.act({ ...request, requestId }), done),
    );
  }
  try {
    const acted = await client.value.act(request);
    const [refusal] = acted.refused;
    if (refusal) return withoutRevisions(refusal.why);
    say(acted, done);
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}
