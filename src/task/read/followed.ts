/**
 * The tasks that the last findings have named. Each sample of the periodic diagnosis includes them,
 * so a finding ends when its problem does, and not when a sample has moved on.
 */
import type { Store } from "../../store/store.ts";
import { isFinal } from "../records/state.ts";
import { readOutlines } from "./outline.ts";
import type { StoredTask } from "./task-reader.ts";

const FOLLOWED_MAX = 50;

const followed = new WeakMap<Store, readonly StoredTask[]>();

/** Reads these tasks, and remembers them for the diagnosis that uses this view of the store. */
export async function readFollowed(view: Store, ids: readonly string[]): Promise<void> {
  const tasks = await readOutlines(view, [...new Set(ids)].slice(0, FOLLOWED_MAX));
  followed.set(
    view,
    tasks.flatMap((task) => (task && !(task.state && isFinal(task.state.state)) ? task : [])),
  );
}

/** The remembered tasks that have not ended; none for any other view of the store. */
export function followedTasks(view: Store): readonly StoredTask[] {
  return followed.get(view) ?? [];
}
