/** What an older version has left in a store, from `workflows-COMMIT.json` or `.json.gz`. */
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { gunzipSync, gzipSync } from "node:zlib";
import { type Part, put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { World } from "../../support/world.ts";

interface Left {
  readonly effects: string[];
  readonly records: Record<string, [created: number, modified: number, value: string]>;
}

/**
 * The commits after revision `after` that write each record at its original revisions, because
 * these are the order of the events, and the side effects that had happened.
 */
export async function leftBy(commit: string, after: number) {
  const file = new URL(`./workflows-${commit}.json`, import.meta.url);
  const json = existsSync(file)
    ? await readFile(file)
    : gunzipSync(await readFile(new URL(`${file}.gz`)));
  const { effects, records }: Left = JSON.parse(json.toString());
  const entries = Object.entries(records);
  const last = Math.max(...entries.map(([, [, modified]]) => modified));
  const parts: Part[] = [];
  for (let revision = after + 1; revision <= last; revision += 1) {
    const writes = entries
      .filter(([, [created, modified]]) => created === revision || modified === revision)
      .map(([key, [, , value]]) => put(key, Buffer.from(value)));
    parts.push({ guards: [], writes: [...writes, put("unused", Buffer.from("{}"))] });
  }
  return { parts, effects };
}

/** Writes those records, and returns the side effects. */
export async function restore({ storage }: World, commit: string): Promise<string[]> {
  const { parts, effects } = await leftBy(commit, storage.revision);
  for (const part of parts) storage.commit([part]);
  return effects;
}

/** Saves all records of a world, and the side effects that have happened. */
export async function saveLeft({ storage }: World, commit: string, effects: string[]) {
  const records: Left["records"] = {};
  const { entries } = storage.range(prefixRange(""), {});
  for (const { key, createRevision, modRevision, value } of entries) {
    records[key] = [createRevision, modRevision, Buffer.from(value).toString()];
  }
  const file = new URL(`./workflows-${commit}.json.gz`, import.meta.url);
  await writeFile(file, gzipSync(JSON.stringify({ effects, records })));
}
