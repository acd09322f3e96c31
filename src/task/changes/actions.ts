/**
 * Who has done what to a task. An action is recorded if it has an author or a reason.
 *
 * Its record is a key of its own in the part of its effect, and adds no guard, so concurrent
 * signals do not refuse each other. That part also rewrites the task's entry in the cleanup index,
 * whose version therefore counts the actions. The oldest records are deleted after the commit; if
 * that fails, the next action deletes them.
 */

import { digestOf } from "../../base/values/digest.ts";
import { deleteRange } from "../../store/delete-range.ts";
import type { Extras } from "../../store/extras.ts";
import { keyPresent, put, type Write } from "../../store/part.ts";
import { afterKey, prefixRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { TaskNotFoundError } from "../failure.ts";
import { cleanupWrite } from "../indexes/cleanup.ts";
import { actionKey, actionsPrefix } from "../keys/action-keys.ts";
import { cleanupKey } from "../keys/cleanup-keys.ts";
import { taskKey } from "../keys/keyspace.ts";
import { isBeingRemoved, readOr, type StoredTask } from "../read/task-reader.ts";
import { type TaskView, viewOf } from "../read/view.ts";
import { COMMON, type Decoder, decoder } from "../records/record-members.ts";
import { encodeRecord } from "../records/records.ts";
import { changeTask, type Decided, type Decision } from "./change.ts";
import type { IfRevision } from "./if-revision.ts";

/** How many signals a task keeps, and how many other actions. */
const KEPT = 50;

/** Something that was done to a task from outside. */
export interface ActionView {
  readonly action: "cancel" | "retry" | "edit" | "signal" | "resolve";
  readonly at: Date;
  readonly by?: string | undefined;
  readonly reason?: string | undefined;
  /** The signal, the step, or what was changed. Never a payload. */
  readonly detail?: string | undefined;
}

/** The recorded actions of a task. */
export interface ActionLog {
  /** The last 50 signals and the last 50 other actions, oldest first. */
  readonly actions: readonly ActionView[];
  /** How many earlier ones are no longer kept. */
  readonly dropped: number;
}

type ActionRecord = Omit<ActionView, "at"> & { readonly at: number };

const ACTION = {
  action: "text",
  at: "number",
  by: "text?",
  reason: "text?",
  detail: "text?",
} as const;
const decodeAction = decoder(COMMON, ACTION) as Decoder<ActionRecord>;

/** Like {@link changeTask}, and records the action if it has an effect. */
export async function actOnTask<T>(
  store: Store,
  id: string,
  action: ActionRecord,
  act: (task: StoredTask) => Promise<Decision<T>>,
  seen?: IfRevision,
): Promise<Decided<T>> {
  const decide = (task: StoredTask) => {
    if (isBeingRemoved(task)) throw new TaskNotFoundError(id);
    return act(task);
  };
  if ((action.by ?? action.reason) === undefined) return changeTask(store, id, decide, seen);
  const list = action.action === "signal" ? "signals" : "changes";
  let rest: { readonly prefix: string; readonly writes: readonly Write[] } | undefined;
  const withRecord = async (task: StoredTask): Promise<Decision<T>> => {
    const { part, answer, extras } = await decide(task);
    if (!part) return { answer };
    const prefix = actionsPrefix(id, task.createRevision, list);
    // Only signals can share the revision of their read, and their witnesses differ.
    const key = actionKey(prefix, task.readRevision, digestOf([part.witness]));
    const writes = [
      put(key, encodeRecord(action)),
      cleanupWrite(id, entryName(task), { prefix: actionsPrefix(id, task.createRevision) }),
    ];
    const settle: Extras["settle"] = ({ applied, hadRoom }) => {
      if (applied) rest = { prefix, writes: hadRoom ? [] : writes };
    };
    return { part, answer, record: { guards: [], writes, settle }, extras };
  };
  const decided = await changeTask(store, id, withRecord, seen);
  // The action has taken effect, so its caller must not get an error.
  if (rest) await complete(store, id, rest.prefix, rest.writes).catch(() => {});
  return decided;
}

/** Writes a record for which the part had no room, and deletes the oldest ones. */
async function complete(store: Store, id: string, prefix: string, writes: readonly Write[]) {
  if (writes.length > 0)
    await store.commit([{ guards: [keyPresent(taskKey(id, "spec"))], writes }]);
  const range = prefixRange(prefix);
  const { entries, more } = await store.range(range, { limit: KEPT });
  const last = entries[KEPT - 1];
  if (more && last) await deleteRange(store, { ...range, start: afterKey(last.key) }, []);
}

function entryName({ createRevision }: StoredTask): string {
  return `actions.${createRevision}`;
}

/** Reads the actions of a task. `redact` gets each as the task's `resolved` or `cancel`. */
export async function readActions(
  store: Store,
  task: StoredTask,
  redact: (task: TaskView) => TaskView = (whole) => whole,
): Promise<ActionLog> {
  const counter = await store.get(cleanupKey(task.id, entryName(task)));
  if (!counter) return { actions: [], dropped: 0 };
  const pages = await Promise.all(
    (["changes", "signals"] as const).map((list) =>
      store.range(prefixRange(actionsPrefix(task.id, task.createRevision, list)), { limit: KEPT }),
    ),
  );
  const actions = pages
    .flatMap(({ entries }) => entries)
    .sort((a, b) => a.modRevision - b.modRevision)
    .flatMap((entry) => readOr(entry, decodeAction) ?? [])
    .map(({ action, at, by, reason, detail }) => {
      const field = action === "resolve" ? "resolved" : "cancel";
      const note = { at: new Date(at), by, reason, forced: false };
      const shown = redact({ ...viewOf(task), [field]: note })[field];
      return { action, at: note.at, by: shown?.by, reason: shown?.reason, detail };
    });
  return { actions, dropped: Math.max(0, counter.version - actions.length) };
}
