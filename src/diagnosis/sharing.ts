/**
 * The checks of `etask doctor` for an etcd that etask shares with others: whether two etask
 * namespaces (key prefixes) overlap, and whether the Beat's compaction deletes history that other
 * programs may need. Compaction always applies to the whole etcd.
 */

import { readHistoryPolicy } from "../beat/shared-history.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import type { Store } from "../store/store.ts";
import type { StoreSharing } from "../store/upkeep.ts";
import { COMPACTION_KEY } from "../task/keys/diagnosis-keys.ts";
import { META_KEY } from "../task/keys/keyspace.ts";
import { findMixedNamespace } from "../task/records/mixed-namespaces.ts";
import { error, type Finding, ok, warning } from "./finding.ts";

/** This is no warning, because the Beat may run as another user than this process. */
const MAY_NOT_COMPACT =
  "this user may not compact, so etcd needs auto-compaction (--auto-compaction-retention=5m), or " +
  "the Beat a user with the root role";

/** Empty for other stores, and for a namespace that has its etcd to itself. */
export async function checkSharing(store: Store): Promise<Finding[]> {
  const sharing = store.upkeep?.sharing;
  if (!sharing) return [];
  return [...(await checkMixing(store, sharing)), ...(await checkHistory(store, sharing))];
}

async function checkMixing(store: Store, { prefix }: StoreSharing): Promise<Finding[]> {
  const other = await findMixedNamespace(store);
  if (other === undefined) return [];
  const statement = {
    headline: `the keys under ${prefix} mix with those of the etask namespace ${other}`,
    details: [
      "The outer namespace may misread or remove the keys of the inner one",
      "A prefix outside of the outer one is another store, without the inner one's tasks",
    ],
    subject: { kind: "store", name: other },
  } as const;
  return [error("namespaces-mixed", statement, {})];
}

async function checkHistory(store: Store, sharing: StoreSharing): Promise<Finding[]> {
  const { guest: sparesOthersHistory, note } = await readHistoryPolicy(store);
  const isCompactionConfigured = note === "chosen";
  if (isCompactionConfigured || !(await store.get(META_KEY))) return [];
  // This key exists only while the Beat may not compact, which `checkSpace` reports.
  if (await store.get(COMPACTION_KEY)) return [];
  const otherKeys = await sharing.otherKeys();
  if (otherKeys === "none") return [];
  const cause =
    otherKeys === "some"
      ? `etcd has keys outside of ${sharing.prefix}`
      : `this user may not read outside of ${sharing.prefix}`;
  if (sparesOthersHistory) {
    if ((await store.upkeep?.mayCompact?.()) === false) return [ok("sharing", MAY_NOT_COMPACT)];
    return [ok("sharing", `${cause}, so the Beat compacts only above half the quota`)];
  }
  // Without a look at the other keys, nothing shows that another program exists.
  if (otherKeys === "hidden") return [];
  const headline = "by default, the Beat removes the history of other programs after 3 minutes";
  return [
    warning(
      "history-shared",
      { headline, cause, subject: { kind: "store" } },
      OPERATING_STEPS.chooseCompaction(),
    ),
  ];
}
