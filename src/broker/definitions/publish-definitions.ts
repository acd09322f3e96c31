/**
 * Stores what producers must know of a worker's task types, also while several versions of the code
 * run.
 *
 * As with limits, a record keeps its digest and those that it has replaced. A new definition
 * replaces the stored one; one that was replaced before is an old version that restarts, and
 * changes nothing. A worker under `--watch` is never an old version.
 *
 * Unlike a limit, a record cannot be set by hand, and code often returns to an earlier definition.
 * So a version counts as old only during a deploy: for an hour after the record has changed, and
 * while another worker has the type.
 */
import { inLanes } from "../../base/async/lanes.ts";
import type { Clock } from "../../base/time/clock.ts";
import { digestOf } from "../../base/values/digest.ts";
import { listAll } from "../../coordination/follower.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { keyUnchanged, put } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { StoreBusyError } from "../../store/store-errors.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import {
  type DefinitionFacts,
  decodePublished,
  factsOf,
  type PublishedDefinition,
} from "../../task/enqueue/published-definition.ts";
import { CANVAS } from "../../task/keys/canvas-names.ts";
import { DEFINITIONS_RANGE, definitionKey } from "../../task/keys/definition-keys.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { encodeRecord } from "../../task/records/records.ts";

const SUPERSEDED_MAX = 20;
const DEPLOY_MS = 3_600_000;
/** These keep tenants apart and payloads secret, so they count if any version has them. */
const PROTECTIONS = ["tags", "codec"] as const;
/** What a type without a record counts as. */
const DEFAULTS: PublishedDefinition = { hash: digestOf({}), superseded: [], at: 0 };

/** The app of the worker. `watched`: its code is known to be the newest. */
interface Publisher {
  readonly clock: Clock;
  readonly coder: { readonly encodes: boolean };
  readonly watched: boolean;
}

/** Stores the definitions of a starting worker. Writes nothing for those that are unchanged. */
export async function publishDefinitions(
  store: Store,
  tasks: readonly RegisteredTask[],
  { clock, coder, watched }: Publisher,
): Promise<void> {
  const { entries } = await listAll(store, DEFINITIONS_RANGE);
  const stored = new Map<string, Entry | undefined>(entries.map((entry) => [entry.key, entry]));
  const isDeploying = async (name: string, { at }: PublishedDefinition) =>
    !watched &&
    clock.now() < at + DEPLOY_MS &&
    (await readWorkers(store)).some(({ kinds }) => kinds.includes(name));
  const publish = async (name: string, facts: DefinitionFacts) => {
    const key = definitionKey(name);
    const entry = stored.get(key);
    const before = (entry && readOr(entry, decodePublished)) ?? DEFAULTS;
    const hash = digestOf(facts);
    // For a request, a type without a record counts as having tags.
    if (before.hash === hash && (entry || !store.inbox?.requests)) return true;
    const others = [...before.superseded, before.hash].filter((each) => each !== hash);
    let next = { ...facts, hash, superseded: others.slice(-SUPERSEDED_MAX), at: clock.now() };
    if (before.superseded.includes(hash) && (await isDeploying(name, before))) {
      const lacking = PROTECTIONS.filter((fact) => facts[fact] && !before[fact]);
      if (lacking.length === 0) return true;
      const added = Object.fromEntries(lacking.map((fact) => [fact, 1]));
      next = { ...before, superseded: [...before.superseded], ...added };
    }
    const guards = [keyUnchanged(key, entry?.modRevision ?? 0)];
    const [result] = await store.commit([{ guards, writes: [put(key, encodeRecord(next))] }]);
    if (result?.applied) return true;
    stored.set(key, await store.get(key));
    return AGAIN;
  };
  // Canvases share one name, and are never enqueued by it.
  const named = tasks.filter(({ name }) => name !== CANVAS);
  await inLanes(named, (task) =>
    untilHeld(
      () => publish(task.name, factsOf(task, coder.encodes)),
      () => new StoreBusyError(`The definition of ${task.name} kept changing. Try again.`),
    ),
  );
}
