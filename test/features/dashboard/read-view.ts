import type { App } from "../../../src/app/app.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import type { World } from "../../support/world.ts";

const VISITOR = { rights: new Set(["read", "payloads"] as const), user: undefined };

/** Reads a view such as `tasks?tab=failed` in virtual time, without a cache. */
export async function readView<Answer>(world: World, app: App, look: string): Promise<Answer> {
  const [name = "", query] = look.split("?");
  const view = VIEWS[name];
  if (!view) throw new Error(`There is no ${name}.`);
  const request = { name, view, query: new URLSearchParams(query), visitor: VISITOR };
  const { text } = await world.drive(new ViewCache(app, world.clock).read(request));
  return JSON.parse(text) as Answer;
}
