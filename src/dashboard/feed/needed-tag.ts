/** Reports a token that the feed has refused because it names an id without a tag. */
import type { App } from "../../app/app.ts";
import { remember } from "../../base/collections/remember.ts";
import { publish } from "../../base/events/events.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";

const WARNINGS_MAX = 1_000;
/** The task names that were warned of, by app. */
const WARNED = new WeakMap<App, Map<string, true>>();

/** Tells the server why a page got 404. Once for each type, so that no page can fill the log. */
export function warnOfTagMissing(app: App, { spec: { id, name } }: StoredTask): void {
  const warned = WARNED.getOrInsertComputed(app, () => new Map());
  if (warned.has(name)) return;
  remember(warned, name, true, WARNINGS_MAX);
  publish("etask:feed:tag-missing", { id, name });
}
