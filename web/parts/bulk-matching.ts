/** An action on all tasks that match a filter, after a question that says how many they are. */

import { printable } from "../../src/base/text/printable.ts";
import type { TaskQuery } from "../../src/client/index.ts";
import { notice } from "../acting.ts";
import { actOnAll, tryOut } from "../acting-on-many.ts";
import { shortId } from "../ids.ts";
import { type Deed, UNDOS_RUN, wordsFor } from "./bulk.tsx";
import { retryMany } from "./bulk-retry.tsx";
import { confirm } from "./confirm.tsx";
import { SEARCHED } from "./filters.tsx";
import { rangeText } from "./range.tsx";

/** A list's filter, or that of a card, which may also have a reason. */
type Filter = TaskQuery & { readonly reason?: string | undefined };

const FIELD_WORDS = [
  ["tag", "the tag"],
  ["name", "the name"],
  ["queue", "the queue"],
  ["node", "the node"],
  ["agent", "the agent"],
  ["prefix", "an id that starts with"],
  ["error", "the error"],
  ["reason", "the reason"],
] as const;

const STATE_TABS: readonly unknown[] = ["waiting", "scheduled", "running", "failed"];

/** Counts, asks and acts with the same filter, so its times must not be relative. */
export async function actOnMatching(
  filter: Filter,
  deed: Deed,
  isDangerous = false,
): Promise<void> {
  const { action, label, done } = deed;
  const question = (count: number, hasMore: boolean, ids: readonly string[]) => {
    const number = `${count.toLocaleString("en")}${hasMore ? " or more" : ""}`;
    const some = ids.slice(0, 3).map(shortId).join(", ");
    return {
      ...wordsFor(deed),
      title: `${label} ${number} ${number === "1" ? "task" : "tasks"}?`,
      text: `All matching ${matchingText(filter, deed)}, such as ${some}.${effectText(filter, deed)}`,
      yes: action === "cancel" ? "Cancel tasks" : `${label} all`,
      isDangerous,
    };
  };
  if (action === "retry") {
    return retryMany({ action, filter }, ({ count, hasMore, ids }) =>
      question(count, hasMore, ids),
    );
  }
  const trial = await tryOut({ action, filter });
  if (!trial) return;
  const { would, pinned } = trial;
  if (would.done === 0) {
    notice.value = { text: "This action applies to none of the matching tasks." };
    return;
  }
  const typed = action === "remove" && would.done > 100 ? String(would.done) : undefined;
  const asked = question(would.done, would.cursor !== undefined, would.ids);
  if ((await confirm({ ...asked, typed })) !== undefined) await actOnAll(pinned, done);
}

/** Names every part of a filter, as in `tasks with the queue “mail” that failed since 9:00`. */
function matchingText(filter: Filter, { action }: Deed): string {
  const fields = FIELD_WORDS.flatMap(([field, words]) => {
    const values = [filter[field] || []].flat().map((value) => `“${printable(value)}”`);
    return values.length > 0 ? [`${words} ${values.join(" or ")}`] : [];
  });
  const whose = fields.length > 0 ? ` with ${new Intl.ListFormat("en").format(fields)}` : "";
  const tasks = `${filter.roots ? "top-level " : ""}tasks${whose}`;
  const when = rangeText(filter);
  // These select by the time of the end.
  if (action === "retry" || filter.tab === "failed") {
    return `${tasks} that ${filter.state ?? "failed"}${when}`;
  }
  const state = STATE_TABS.includes(filter.tab) ? filter.tab : filter.state;
  return `${tasks}${state ? ` in the state ${state}` : ""}${when && ` that were active${when}`}`;
}

function effectText({ state, tab = "all" }: Filter, { action }: Deed): string {
  if (action === "cancel") return ` ${UNDOS_RUN}`;
  const isAnyState = action === "remove" && !state && SEARCHED.includes(tab);
  return isAnyState ? " This includes pending and scheduled tasks." : "";
}
