/** The keys of what people have done to a task; see `task/changes/actions.ts`. */
import type { Revision } from "../../store/store.ts";
import { PREFIX } from "./families.ts";

/** Signals are kept apart, so that they never displace other actions. */
export type ActionList = "changes" | "signals";

/** The prefix of the actions of the task that was created at a revision, or of one list of them. */
export function actionsPrefix(id: string, created: Revision, list?: ActionList): string {
  return `${PREFIX.action}${id}#${created}/${list ? `${list}/` : ""}`;
}

/** The key of an action that was decided at a revision. The newest comes first. */
export function actionKey(prefix: string, decided: Revision, nonce: string): string {
  return `${prefix}${String(Number.MAX_SAFE_INTEGER - decided).padStart(16, "0")}.${nonce}`;
}
