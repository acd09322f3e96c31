/** Reports a token that the feed has refused because it names an id without a tag. */
import type { App } from "../../app/app.ts";
import { publish } from "../../base/events/events.ts";
import { isFirstWarning } from "../../base/first-warning.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";

/** Tells the server why a page got 404. Once for each type, so that no page can fill the log. */
export function warnOfTagMissing(app: App, { spec: { id, name } }: StoredTask): void {
  if (!isFirstWarning(`tag-missing ${name}`, app)) return;
  publish("etask:feed:tag-missing", { id, name });
}
