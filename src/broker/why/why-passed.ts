import { firstFew } from "../../base/first-few.ts";
import type { Store } from "../../store/store.ts";
import { readPassed } from "../../task/step-record.ts";
import type { StoredTask } from "../../task/task-reader.ts";
import { because, type WhyReason } from "./reason.ts";

/** Finished steps that the handler no longer asks for, because others have taken their places. */
export async function whyPassed(
  store: Store,
  { id, state }: StoredTask,
): Promise<readonly WhyReason[]> {
  if (state?.steps !== 1) return [];
  const { steps } = await readPassed(store, id);
  const renamed = Object.entries(steps).flatMap(([name, { instead }]) =>
    instead === undefined ? [] : [`${name} (replaced by ${instead})`],
  );
  if (renamed.length === 0) return [];
  const text =
    `Its handler no longer requests these finished steps: ${firstFew(renamed, 5)}. A ` +
    "renamed step runs twice";
  return [because("steps-passed-by", text, `etask tasks tree ${id}`)];
}
