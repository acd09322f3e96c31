/** What tells the rows of steps apart, when several stores use one database. */
import { encodeJson, fieldsIn } from "../../../base/values/json.ts";
import { secureBytes } from "../../../base/values/random.ts";
import { untilAnswered } from "../../../coordination/until-answered.ts";
import { keyAbsent, put } from "../../../store/part.ts";
import { getSince } from "../../../store/read-since.ts";
import { IDENTITY_KEY } from "../../../task/keys/keyspace.ts";
import type { StepsHost } from "../engine/host.ts";

/** By the lease of a worker, which ends if its store is emptied. */
const identities = new WeakMap<object, Promise<string>>();

/** The random name of the store. The first call creates it. */
export function storeIdentity(host: StepsHost): Promise<string> {
  const lease = host.leaseLost ?? host;
  const known = identities.get(lease);
  if (known) return known;
  const identity = untilAnswered(() => readOrCreate(host), host.runtime, host.giveUp);
  identities.set(lease, identity);
  identity.catch(() => identities.delete(lease));
  return identity;
}

async function readOrCreate({ store }: StepsHost): Promise<string> {
  let entry = await store.get(IDENTITY_KEY);
  while (!entry) {
    const writes = [put(IDENTITY_KEY, encodeJson({ id: secureBytes(12).toString("hex") }))];
    const [result] = await store.commit([{ guards: [keyAbsent(IDENTITY_KEY)], writes }]);
    entry = await getSince(store, IDENTITY_KEY, result?.revision ?? 0);
  }
  return String(fieldsIn(entry.value).id);
}
