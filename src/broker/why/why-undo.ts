import { firstFew } from "../../base/text/first-few.ts";
import type { Store } from "../../store/store.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { isFinal } from "../../task/records/state.ts";
import { takeForgotten } from "../../task/steps/forgotten-steps.ts";
import { readRaces, type StepRecord } from "../../task/steps/step-record.ts";
import { undosIn } from "../../task/steps/undo.ts";
import { because, type WhyReason } from "./reason.ts";

/** What has been undone of a workflow that is ending, or has ended, and what has not. */
export async function whyUndo(
  store: Store,
  { id, spec, state }: StoredTask,
): Promise<readonly WhyReason[]> {
  if (!spec.ending || !state) return [];
  const undos = undosIn((await readRaces(store, id)).steps);
  takeForgotten(spec, undos);
  const list = (label: string, matches: (record: StepRecord) => unknown) => {
    const records = [...undos.values()].map(({ record }) => record).filter(matches);
    const names = records.map(({ name = "" }) => name);
    return names.length > 0 ? [`${label}: ${firstFew(names, 5)}`] : [];
  };
  const cause = spec.ending.cancel ? "was cancelled" : "has failed";
  const text = [
    ...(isFinal(state.state) ? [] : [`It ${cause}, and ends once its steps are undone`]),
    ...list("Undone", ({ result }) => result === "undone"),
    ...list("Not undone yet", ({ done }) => !done),
    ...list("Could not be undone", ({ error }) => error),
    ...list("Stopped without a result, so check manually", ({ result }) => result === "cut-off"),
  ].join(". ");
  return text === "" ? [] : [because("undo", text, `etask tasks tree ${id}`)];
}
