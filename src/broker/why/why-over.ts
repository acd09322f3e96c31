import type { Store } from "../../store/store.ts";
import { tasksAbove } from "../../task/above.ts";
import { overKey } from "../../task/step-keys.ts";
import type { StoredTask } from "../../task/task-reader.ts";
import { because, type WhyReason } from "./reason.ts";

/** Why a step will not start: a task above it has ended. */
export async function whyOver(store: Store, { spec }: StoredTask): Promise<WhyReason[]> {
  const above = tasksAbove(spec);
  const ends = await Promise.all(above.map((id) => store.get(overKey(id))));
  const ended = above.find((_, index) => ends[index] !== undefined);
  if (ended === undefined) return [];
  const text = `Its ancestor task ${ended} has ended, so it will not start: the Beat will cancel it`;
  return [because("parent-ended", text, `etask tasks why ${ended}`)];
}
