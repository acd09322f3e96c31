/**
 * The periodic diagnosis looks at only a sample of the tasks. If the next sample missed a task that
 * has a problem, its finding would disappear although the problem remains. So before each run, the
 * diagnosis calls {@link readFollowed} with the tasks that its last findings have named, and its
 * checks add {@link followedTasks} to their samples.
 *
 * The tasks are remembered by the `Store` object (*view*) through which that diagnosis reads, so a
 * check that another caller runs gets none.
 */
import type { Store } from "../../store/store.ts";
import { readOutlines } from "./outline.ts";
import { hasTaskEnded, type StoredTask } from "./task-reader.ts";

const FOLLOWED_MAX = 50;

const followed = new WeakMap<Store, readonly StoredTask[]>();

/** Reads these tasks, and remembers them for the diagnosis that uses this view of the store. */
export async function readFollowed(view: Store, ids: readonly string[]): Promise<void> {
  const tasks = await readOutlines(view, [...new Set(ids)].slice(0, FOLLOWED_MAX));
  const unfinished = tasks.flatMap((task) => (task && !hasTaskEnded(task) ? task : []));
  followed.set(view, unfinished);
}

/** The remembered tasks that have not ended; none for any other view of the store. */
export function followedTasks(view: Store): readonly StoredTask[] {
  return followed.get(view) ?? [];
}
