/** The keys that `signalOrStart` adds to those of other signals (`step-keys.ts`). */
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";
import { deadlineKey, parseDeadlineKey } from "./keyspace.ts";
import { isId } from "./names.ts";
import { inputsRange } from "./step-keys.ts";

const CHECK_MARKER = "#signals/";

/** `mail/{id}#/~start/input`: the input of the last `signalOrStart`. Each call writes it once. */
export function startKey(id: string): string {
  return `${inputsRange(id, "~start").start}input`;
}

/** `unread/{id}`: for diagnosis, a task that has ended with unread signals from `signalOrStart`. */
export function unreadKey(id: string): string {
  return `${UNREAD_RANGE.start}${id}`;
}

/** All such tasks. */
export const UNREAD_RANGE: KeyRange = prefixRange(PREFIX.unread);

/**
 * `deadline/{minute}/{milliseconds}/#signals/{id}`: the Beat checks the task's signals at the next
 * multiple of `everyMs`, so that many signals share an entry.
 */
export function signalCheckKey(id: string, now: number, everyMs: number): string {
  return deadlineKey((Math.floor(now / everyMs) + 1) * everyMs, `${CHECK_MARKER}${id}`);
}

/** The id in such a key; `undefined` for other keys. */
export function idOfSignalCheckKey(key: string): string | undefined {
  const marked = parseDeadlineKey(key)?.id;
  const id = marked?.startsWith(CHECK_MARKER) ? marked.slice(CHECK_MARKER.length) : undefined;
  return isId(id) ? id : undefined;
}
