/**
 * Gives a store a random name, which keeps its rows of `ctx.transaction` apart from those of other
 * stores that use the same database.
 */
import { digestOf } from "../../../base/values/digest.ts";
import { encodeJson, fieldsIn } from "../../../base/values/json.ts";
import { secureBytes } from "../../../base/values/random.ts";
import { untilAnswered } from "../../../coordination/until-answered.ts";
import { keyAbsent, put } from "../../../store/part.ts";
import { IDENTITY_KEY } from "../../../task/keys/keyspace.ts";
import { saltOf } from "../../../task/processes/known-layout.ts";
import type { StepsHost } from "../engine/host.ts";

/** Cached for each lease of a worker, because emptying the store ends the lease. */
const names = new WeakMap<object, Promise<string>>();

/** The store's name. The first call creates it. */
export function storeNameOf(host: StepsHost): Promise<string> {
  const lease = host.leaseLost ?? host;
  const cached = names.get(lease);
  if (cached) return cached;
  const name = untilAnswered(() => readOrCreate(host), host.runtime, host.giveUp);
  names.set(lease, name);
  name.catch(() => names.delete(lease));
  return name;
}

async function readOrCreate({ store }: StepsHost): Promise<string> {
  let entry = await store.get(IDENTITY_KEY);
  while (!entry) {
    // With a salt, the store gets the same name again if a restore has lost this write.
    const salt = saltOf(store);
    const id = salt ? digestOf(["identity", salt]).slice(0, 24) : secureBytes(12).toString("hex");
    const writes = [put(IDENTITY_KEY, encodeJson({ id }))];
    await store.commit([{ guards: [keyAbsent(IDENTITY_KEY)], writes }]);
    entry = await store.get(IDENTITY_KEY);
  }
  return String(fieldsIn(entry.value).id);
}
