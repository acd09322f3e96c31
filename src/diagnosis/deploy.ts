import { counted } from "../base/text/counted.ts";
import { firstFew } from "../base/text/first-few.ts";
import { leaderDefers } from "../broker/retry/older-processes.ts";
import { prefixRange } from "../store/range.ts";
import type { Store } from "../store/store.ts";
import { parseClaimKey } from "../task/keys/claim-keys.ts";
import { DEFINITIONS_RANGE } from "../task/keys/definition-keys.ts";
import { PREFIX } from "../task/keys/families.ts";
import { isOlderWorker } from "../task/processes/older-workers.ts";
import { listLiveAgents } from "../task/read/live-agents.ts";
import { type LiveWorker, readWorkers } from "../task/read/live-workers.ts";
import { readNamed, readOr } from "../task/read/task-reader.ts";
import { decodeObject } from "../task/records/record-members.ts";
import { type Finding, warning } from "./finding.ts";

/** Warns of features that are in use while a process that does not know them is live. */
export async function checkDeploy(store: Store): Promise<Finding[]> {
  const workers = await readWorkers(store);
  const older = await olderProcesses(store, workers);
  const used = older.length > 0 ? await newFeatures(store, workers) : [];
  if (used.length === 0) return [];
  const message =
    `a release before 0.5.0 runs in ${firstFew(older, 3)}, and does not know ` +
    `${counted(used.length, "feature")} in use: ${used.join("; ")}`;
  const advice = "Upgrade or stop the older processes. Deploy code that uses new features last.";
  return [warning("feature-too-early", message, advice)];
}

async function olderProcesses(store: Store, workers: readonly LiveWorker[]): Promise<string[]> {
  const agents = [...(await listLiveAgents(store))];
  return [
    ...workers.filter(isOlderWorker).map(({ id, host }) => `worker ${id} on ${host}`),
    ...((await leaderDefers(store)) === false ? ["the leading Beat"] : []),
    ...agents.filter(([, agent]) => isOlderWorker(agent)).map(([name]) => `agent ${name}`),
  ];
}

async function newFeatures(store: Store, workers: readonly LiveWorker[]): Promise<string[]> {
  const definitions = [...(await readNamed(store, DEFINITIONS_RANGE, decodeObject))];
  // A call can pass `replace` too, which only the key of its task shows. One page is a sample.
  const { entries } = await store.range(prefixRange(PREFIX.unique));
  const replacing = entries.filter((entry) => readOr(entry, decodeObject)?.checkAt !== undefined);
  const users = {
    onFailed: definitions.flatMap(([name, { onFailed }]) => (onFailed ? [name] : [])),
    "unique.replace": [
      ...definitions.flatMap(([name, { unique }]) => (Object(unique).replace ? [name] : [])),
      ...replacing.flatMap(({ key }) => parseClaimKey(key)?.name ?? []),
    ],
    "payloadBytesMax above 1 MiB": workers.flatMap(({ id, large }) =>
      large ? [`worker ${id}`] : [],
    ),
  };
  return Object.entries(users).flatMap(([feature, names]) =>
    names.length > 0 ? [`${feature} (${firstFew([...new Set(names)], 3)})`] : [],
  );
}
