import { listAll } from "../../../src/coordination/follower.ts";
import { type App, defineTask } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";

/** The input of {@link defineIngest}. */
export interface Job {
  readonly tenant: string;
  readonly data?: string;
}

/** A task that is tagged with its tenant, and returns its tags. */
export function defineIngest() {
  return defineTask({
    name: "ingest",
    run: (_job: Job, ctx) => ctx.tags,
    tags: ({ tenant }) => [tenant],
  });
}

/** The ids on all pages of a tag. */
export async function idsOf(app: App, tag: string, limit = 100): Promise<string[]> {
  const ids: string[] = [];
  let cursor: string | undefined;
  do {
    const page = await app.tasks.list({ tag, limit, ...(cursor && { cursor }) });
    ids.push(...page.items.map(({ id }) => id));
    cursor = page.cursor;
  } while (cursor);
  return ids;
}

/** The keys of the entries whose key or value matches. */
export async function keysWith(store: Store, pattern: RegExp): Promise<string[]> {
  const { entries } = await listAll(store, prefixRange(""));
  return entries
    .filter(({ key, value }) => pattern.test(`${key} ${Buffer.from(value)}`))
    .map(({ key }) => key);
}

/** Matches the entries of the tag and cleanup indexes. */
export const INDEXES = /^(tag|step-tag|cleanup)\//;
