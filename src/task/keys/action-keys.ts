/**
 * The keys of a task's audit trail (`task/changes/actions.ts`):
 * `action/{id}#{created}/{list}/{inverted revision}.{nonce}`. `created` is the revision that
 * created the task, which separates tasks that reuse an id.
 */
import type { Revision } from "../../store/store.ts";
import { PREFIX } from "./families.ts";

/** A task has two lists of actions, so that frequent signals never push out the other actions. */
export type ActionList = "changes" | "signals";

/** The prefix of the actions of the task that was created at a revision, or of one list of them. */
export function actionsPrefix(id: string, created: Revision, list?: ActionList): string {
  return `${PREFIX.action}${id}#${created}/${list ? `${list}/` : ""}`;
}

/** The key of an action that was decided at a revision, inverted so that the newest sorts first. */
export function actionKey(prefix: string, decided: Revision, nonce: string): string {
  return `${prefix}${String(Number.MAX_SAFE_INTEGER - decided).padStart(16, "0")}.${nonce}`;
}
