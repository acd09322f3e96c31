/**
 * Several apps can share one etcd, each under its own key prefix (*namespace*). This file detects
 * two namespaces whose keys would be confused, so that a new one can be refused.
 *
 * Nesting alone is harmless: `shop` and `shop/eu` can coexist, because no key of `shop` begins with
 * `eu/`. But `shop` and `shop/task` *mix*: `task/` is one of etask's own prefixes (a key *family*),
 * so `shop` would take every key of the other for one of its tasks.
 *
 * A namespace is recognized by its key `meta`. A key that the etcd user may not read counts as
 * absent.
 */

import { unlessThrows } from "../../base/unless-throws.ts";
import { pagesOf, prefixRange } from "../../store/range.ts";
import type { Entry, Store } from "../../store/store.ts";
import { StoreRefusedError } from "../../store/store-errors.ts";
import type { StoreSharing } from "../../store/upkeep.ts";
import { familyOfKey, PREFIX } from "../keys/families.ts";
import { META_KEY } from "../keys/keyspace.ts";
import { decodeMeta } from "./decode.ts";

/** Most keys to scan for a namespace within ours. */
const SEARCHED_MAX = 5_000;

/** The prefix of a namespace whose keys mix with the store's; `undefined` if none is found. */
export async function findMixedNamespace(store: Store): Promise<string | undefined> {
  // Only a store that can be shared has this: its own prefix, and a way to read outside of it.
  const sharing = store.upkeep?.sharing;
  if (!sharing) return undefined;
  return (await findOuter(sharing)) ?? (await findInner(store, sharing));
}

/** @throws StoreRefusedError (`STORE_REFUSED`) if the store's keys would mix with others. */
export async function refuseMixedNamespace(store: Store): Promise<void> {
  const other = await findMixedNamespace(store);
  if (other === undefined) return;
  throw new StoreRefusedError(
    `The keys under ${store.upkeep?.sharing?.prefix} would mix with those of the etask namespace ` +
      `${other}. Nothing was written. In the store URL, choose a namespace that neither contains ` +
      "that one nor lies within it.",
  );
}

/** Finds a namespace that contains ours within one of its key families. */
async function findOuter(sharing: StoreSharing): Promise<string | undefined> {
  const { prefix } = sharing;
  for (const { index } of prefix.matchAll(/\//g)) {
    const outer = prefix.slice(0, index + 1);
    if (!isInFamily(prefix.slice(outer.length))) continue;
    if (isMeta(await sharing.getOutside(outer + META_KEY))) return outer;
  }
  return undefined;
}

/**
 * Finds a namespace within one of our key families. If there are too many keys to scan, it also
 * tries the likeliest ones, such as `task/meta`.
 */
async function findInner(store: Store, sharing: StoreSharing): Promise<string | undefined> {
  const keys: string[] = [];
  for await (const { entries } of pagesOf(store, prefixRange(""), { keysOnly: true })) {
    keys.push(...entries.map(({ key }) => key));
    if (keys.length < SEARCHED_MAX) continue;
    keys.push(...Object.values(PREFIX).map((family) => family + META_KEY));
    break;
  }
  for (const key of keys.filter((each) => each.endsWith(`/${META_KEY}`) && isInFamily(each))) {
    const whole = sharing.prefix + key;
    if (isMeta(await sharing.getOutside(whole))) return whole.slice(0, -META_KEY.length);
  }
  return undefined;
}

/** Whether a key is in one of etask's families. `selftest/` is meant to contain namespaces. */
function isInFamily(key: string): boolean {
  const family = familyOfKey(key);
  return family !== undefined && family !== "selftest";
}

function isMeta(entry: Entry | undefined): boolean {
  return entry !== undefined && unlessThrows(() => decodeMeta(entry.value).schema >= 1) === true;
}
