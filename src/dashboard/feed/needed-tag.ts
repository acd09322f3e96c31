/**
 * Two tenants may choose one id, and a call with `tx` or from SQL returns before it learns that the
 * id is the other's. So a token for that id alone must not open a task that has tags.
 */
import type { App } from "../../app/app.ts";
import { remember } from "../../base/collections/remember.ts";
import { publish } from "../../base/events/events.ts";
import { hasCallersId } from "../../task/records/position.ts";
import type { SpecRecord } from "../../task/records/records.ts";

const WARNINGS_MAX = 1_000;
/** The task names that were warned of, by app. */
const WARNED = new WeakMap<App, Map<string, true>>();

/** Whether a token for this task's id must also name one of its tags. */
export function needsTagInToken(spec: SpecRecord): boolean {
  return (spec.tags ?? []).length > 0 && hasCallersId(spec);
}

/** Tells the server why a page got 404. Once for each type, so that no page can fill the log. */
export function warnOfTagMissing(app: App, { id, name }: SpecRecord): void {
  const warned = WARNED.getOrInsertComputed(app, () => new Map());
  if (warned.has(name)) return;
  remember(warned, name, true, WARNINGS_MAX);
  publish("etask:feed:tag-missing", { id, name });
}
