/**
 * Builds the keys that `signalOrStart` needs besides those of ordinary signals (`step-keys.ts`).
 * That call sends a signal to a workflow, and starts the workflow if it is not running. If a run
 * succeeds before it has read the signal, the workflow must start again. So the call's input is
 * stored, and the Beat checks the task while the signal may be unread.
 */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";
import { deadlineKey, parseDeadlineKey } from "./keyspace.ts";
import { isId } from "./names.ts";
import { folderPrefix } from "./step-keys.ts";

/** Precedes the task's id in a deadline key, to mark the entry as a check of signals. */
const CHECK_MARKER = "#signals/";

/**
 * `mail/{id}#/~start/input`: the input of the last `signalOrStart`. Each call overwrites it exactly
 * once, so the key's version counts the calls.
 */
export function startKey(id: string): string {
  return `${folderPrefix(id, "~start")}input`;
}

/** `unread/{id}`: for diagnosis, a task that has ended with unread signals from `signalOrStart`. */
export function unreadKey(id: string): string {
  return `${UNREAD_RANGE.start}${id}`;
}

/** The `unread/` keys of all tasks. */
export const UNREAD_RANGE: KeyRange = prefixRange(PREFIX.unread);

/**
 * `deadline/{minute}/{milliseconds}/#signals/{id}`: makes the Beat check the task for unread
 * signals. The time is rounded up to a multiple of `everyMs`, so that many signals share an entry.
 */
export function signalCheckKey(id: string, now: number, everyMs: number): string {
  return deadlineKey((Math.floor(now / everyMs) + 1) * everyMs, `${CHECK_MARKER}${id}`);
}

/** The task's id in a key of {@link signalCheckKey}; `undefined` for other keys. */
export function idOfSignalCheckKey(key: string): string | undefined {
  const marked = parseDeadlineKey(key)?.id;
  const id = marked?.startsWith(CHECK_MARKER) ? marked.slice(CHECK_MARKER.length) : undefined;
  return isId(id) ? id : undefined;
}
