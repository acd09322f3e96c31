/** E6: a task that etask creates again after a restore has its old idempotency key. */
import { fieldsIn } from "../../src/base/values/json.ts";
import { keyAbsent, put } from "../../src/store/part.ts";
import type { Entry, WatchBatch } from "../../src/store/store.ts";
import { META_KEY, taskKey } from "../../src/task/keys/keyspace.ts";
import { LAYOUT_MAX } from "../../src/task/records/meta.ts";
import { encodeRecord, type SpecRecord } from "../../src/task/records/records.ts";
import { idempotencyKeyOf } from "../../src/task/steps/idempotency-key.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import type { Histories } from "../network/network.ts";
import type { RestoredWorld } from "./restored-world.ts";

/** Gives an empty store a salt for such keys, and judges every revision, lost or kept. */
export function checkRepeats({ network, seed, fail }: RestoredWorld, restores: Histories): void {
  const { storage } = network;
  const meta = encodeRecord({ schema: LAYOUT_MAX, createdAt: EPOCH_MS, salt: String(seed) });
  storage.commit([{ guards: [keyAbsent(META_KEY)], writes: [put(META_KEY, meta)] }]);
  /** What each task was created for, by its key and revision. */
  const origins = new Map<string, string>();
  const firsts = new Map<string, { readonly key: string; readonly history: number }>();

  const workOf = (entry: Entry): string => {
    const { input, round, newInputs, parent, schedule, sequence } = specIn(entry);
    // A call of `signalOrStart` gives a task its own sequence. Another call asks for other work.
    const call = parent || schedule ? undefined : sequence;
    const origin = origins.get(`${entry.key}@${entry.createRevision}`);
    return `${origin} ${JSON.stringify([input, round, newInputs, call])}`;
  };
  const originOf = ({ id, name, parent, schedule, createdAt, sequence }: SpecRecord): string => {
    const above = parent && storage.get(taskKey(parent.id, "spec"));
    if (above) return `${workOf(above)} ${id} ${name}`;
    return schedule ? `${id} ${name}` : `${id} ${createdAt} ${sequence}`;
  };

  storage.listen((batch) => {
    for (const entry of createdSpecs(batch)) {
      const spec = specIn(entry);
      origins.set(`${entry.key}@${entry.createRevision}`, originOf(spec));
      if (!spec.parent && !spec.schedule) continue;
      const key = idempotencyKeyOf(spec, { is: "task" });
      const first = firsts.get(workOf(entry));
      if (!first) firsts.set(workOf(entry), { key, history: restores.history });
      if (!first || first.history === restores.history) continue;
      network.count("task created again");
      if (first.key !== key) fail("E6", spec.id, "it is created again with another key");
    }
  });
}

function createdSpecs({ events }: WatchBatch): Entry[] {
  const entries = events.flatMap((event) => (event.type === "put" ? event.entry : []));
  return entries.filter(({ key, version }) => version === 1 && /^task\/.*#spec$/.test(key));
}

function specIn({ value }: Entry): SpecRecord {
  return fieldsIn(value) as unknown as SpecRecord;
}
