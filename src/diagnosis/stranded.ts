import { counted } from "../base/text/counted.ts";
import { firstFew } from "../base/text/first-few.ts";
import { findStrandedTasks } from "../beat/stranded-tasks.ts";
import type { Store } from "../store/store.ts";
import { error, type Finding, ok } from "./finding.ts";

const KEYS_MAX = 5_000;

/** Reports delayed tasks that will never start, and says if it could not check all tasks. */
export async function checkStranded(store: Store, now: number): Promise<Finding[]> {
  const { tasks, complete } = await findStrandedTasks(store, now, KEYS_MAX);
  if (tasks.length === 0) {
    const note = `none in the first ${KEYS_MAX} records; check all: etask store repair --dry-run`;
    return complete ? [] : [ok("stranded", note)];
  }
  const count = `${complete ? "" : "at least "}${counted(tasks.length, "task")}`;
  const ids = tasks.map(({ id }) => id);
  const message = `${count} cannot start because of a missing index entry: ${firstFew(ids, 3)}`;
  return [error("stranded", message, "See what a repair would do: etask store repair --dry-run")];
}
