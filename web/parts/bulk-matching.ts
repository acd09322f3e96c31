/** An action on all tasks that match a filter, after a question that says how many they are. */

import { printable } from "../../src/base/text/printable.ts";
import type { TaskQuery } from "../../src/client/index.ts";
import { notice, skippedText } from "../acting.ts";
import { actOnAll, tryOut } from "../acting-on-many.ts";
import { shortId } from "../ids.ts";
import { type Deed, UNDOS_RUN, wordsFor } from "./bulk.tsx";
import { askAboutCautioned } from "./cautioned.tsx";
import { confirm } from "./confirm.tsx";
import { SEARCHED } from "./filters.tsx";
import { rangeText } from "./range.tsx";

/** Counts, asks and acts with the same filter, so its times must not be relative. */
export async function actOnMatching(
  filter: TaskQuery,
  request: Deed,
  isDangerous = false,
): Promise<void> {
  const { action, label, done } = request;
  const trial = await tryOut({ action, filter, ...request.options });
  if (!trial) return;
  const { would, pinned } = trial;
  if (would.done === 0) {
    notice.value = {
      text: `This action applies to none of the matching tasks.${skippedText(would)}`,
    };
    return askAboutCautioned(would);
  }
  const count = `${would.done.toLocaleString("en")}${would.cursor ? " or more" : ""}`;
  const title = `${label} ${count} ${count === "1" ? "task" : "tasks"}?`;
  const some = would.ids.slice(0, 3).map(shortId).join(", ");
  const whose = filter.tag ? ` with the tag “${printable(filter.tag)}”` : "";
  const verb = action === "retry" || filter.tab === "failed" ? "failed" : "were active";
  const when = rangeText(filter) && ` that ${verb}${rangeText(filter)}`;
  const isAnyState = action === "remove" && !filter.state && SEARCHED.includes(filter.tab ?? "all");
  const states = isAnyState ? " This includes pending and scheduled tasks." : "";
  const undos = action === "cancel" ? ` ${UNDOS_RUN}` : "";
  const text = `All matching tasks${whose}${when}, such as ${some}.${states}${undos}${skippedText(would)}`;
  const typed = action === "remove" && would.done > 100 ? String(would.done) : undefined;
  const words = {
    ...wordsFor(request),
    yes: action === "cancel" ? "Cancel tasks" : `${label} all`,
  };
  if ((await confirm({ title, text, ...words, typed, isDangerous })) === undefined) return;
  await askAboutCautioned(await actOnAll(pinned, done));
}
