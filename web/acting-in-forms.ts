/** The actions of forms. The first render does not need them. */
import type { Act } from "../src/client/index.ts";
import { messageOf, say } from "./acting.ts";
import { client } from "./state.ts";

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
