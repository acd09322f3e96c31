/**
 * The audit trail of a task: who has cancelled, retried, edited, signalled or resolved it, and why.
 * An action is recorded only if its caller gives an author or a reason.
 *
 * Each action is stored under a new key, in the same commit as the change that it describes. The
 * record adds no guard to that commit, so two signals that are sent at once do not refuse each
 * other. If the commit is too large to take the record, a second commit writes it.
 *
 * There is no counter, which would need a guard. Instead every action rewrites one entry in the
 * cleanup index, the one that says to delete the records with the task. The store counts the writes
 * of a key in its `version`, so the version of that entry is the number of actions.
 *
 * Only the newest records are kept. Their keys sort newest first. The older ones are deleted after
 * the commit, and if that fails, the next action deletes them.
 */

import { digestOf } from "../../base/values/digest.ts";
import { deleteRange } from "../../store/delete-range.ts";
import type { Extras } from "../../store/extras.ts";
import { keyCreatedAt, put, type Write } from "../../store/part.ts";
import { afterKey, prefixRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { TaskNotFoundError } from "../failure.ts";
import { cleanupWrite } from "../indexes/cleanup.ts";
import { type ActionList, actionKey, actionsPrefix } from "../keys/action-keys.ts";
import { cleanupKey } from "../keys/cleanup-keys.ts";
import { taskKey } from "../keys/keyspace.ts";
import { isBeingRemoved, readOr, type StoredTask } from "../read/task-reader.ts";
import { type TaskView, viewOf } from "../read/view.ts";
import { COMMON, type Decoder, decoder } from "../records/record-schema.ts";
import { encodeRecord } from "../records/records.ts";
import { changeTask, type Decided, type Decision } from "./change.ts";
import type { IfRevision } from "./if-revision.ts";

/** How many signals a task keeps, and how many other actions. */
const KEPT_MAX = 50;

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
  ifRevision?: IfRevision,
): Promise<Decided<T>> {
  const decide = (task: StoredTask) => {
    if (isBeingRemoved(task)) throw new TaskNotFoundError(id);
    return act(task);
  };
  if ((action.by ?? action.reason) === undefined) return changeTask(store, id, decide, ifRevision);
  // `changeTask` decides again after each conflict. Only the try whose commit applies sets this.
  let finishRecord: (() => Promise<void>) | undefined;
  const decideWithRecord = async (task: StoredTask): Promise<Decision<T>> => {
    const decision = await decide(task);
    if (!decision.part) return decision;
    const list = action.action === "signal" ? "signals" : "changes";
    const prefix = actionsPrefix(id, task.createRevision, list);
    // The key must be unique. Of two changes that have read the task at the same revision, only one
    // applies, unless both are signals. Those differ in their witness, the key of the signal.
    const key = actionKey(prefix, task.readRevision, digestOf([decision.part.witness]));
    const writes = [
      put(key, encodeRecord(action)),
      cleanupWrite(id, cleanupEntryName(task), { prefix: actionsPrefix(id, task.createRevision) }),
    ];
    const onCommitted: Extras["settle"] = ({ applied, didFit: wasRecordIncluded }) => {
      const unwritten = wasRecordIncluded ? [] : writes;
      if (applied) finishRecord = () => writeAndTrim(store, task, prefix, unwritten);
    };
    return { ...decision, record: { guards: [], writes, settle: onCommitted } };
  };
  const decided = await changeTask(store, id, decideWithRecord, ifRevision);
  // The action has taken effect, so its caller must not get an error.
  if (finishRecord) await finishRecord().catch(() => {});
  return decided;
}

/** Writes the record if it did not fit into the change's commit, and deletes the oldest records. */
async function writeAndTrim(
  store: Store,
  { id, createRevision }: StoredTask,
  prefix: string,
  writes: readonly Write[],
) {
  if (writes.length > 0)
    await store.commit([{ guards: [keyCreatedAt(taskKey(id, "spec"), createRevision)], writes }]);
  const range = prefixRange(prefix);
  const { entries, more } = await store.range(range, { limit: KEPT_MAX });
  const oldest = entries[KEPT_MAX - 1];
  if (more && oldest) await deleteRange(store, { ...range, start: afterKey(oldest.key) }, []);
}

/** The name of the entry in the cleanup index. A later task with the same id gets another. */
function cleanupEntryName({ createRevision }: StoredTask): string {
  return `actions.${createRevision}`;
}

/** Reads the actions of a task. `redact` hides confidential authors and reasons. */
export async function readActions(
  store: Store,
  task: StoredTask,
  redact: (task: TaskView) => TaskView = (whole) => whole,
): Promise<ActionLog> {
  const counter = await store.get(cleanupKey(task.id, cleanupEntryName(task)));
  if (!counter) return { actions: [], dropped: 0 };
  const rangeOf = (list: ActionList) =>
    prefixRange(actionsPrefix(task.id, task.createRevision, list));
  const ranges = [rangeOf("changes"), rangeOf("signals")];
  const pages = await Promise.all(ranges.map((range) => store.range(range, { limit: KEPT_MAX })));
  const actions = pages
    .flatMap(({ entries }) => entries)
    .sort((a, b) => a.modRevision - b.modRevision)
    .flatMap((entry) => readOr(entry, decodeAction) ?? [])
    .map(({ action, at, by, reason, detail }) => {
      // The user's `redact` only takes whole tasks. These two fields have an author and a reason
      // too, so whatever it hides there is hidden in the action.
      const field = action === "resolve" ? "resolved" : "cancel";
      const note = { at: new Date(at), by, reason, forced: false };
      const shown = redact({ ...viewOf(task), [field]: note })[field];
      return { action, at: note.at, by: shown?.by, reason: shown?.reason, detail };
    });
  return { actions, dropped: Math.max(0, counter.version - actions.length) };
}
