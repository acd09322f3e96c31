import { KeyedMutex } from "../../../base/async/keyed-mutex.ts";
import type { Runtime } from "../../../base/async/loop.ts";
import { publish } from "../../../base/events/events.ts";
import { Limits } from "../../../broker/limits.ts";
import type { Store } from "../../../store/store.ts";
import { hintsOf } from "../../../task/failure.ts";
import { keyText } from "../../../task/keys/key-text.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import type { SpecRecord } from "../../../task/records/records.ts";
import { partyLimitOf } from "../../../task/records/third-party.ts";

/** Shorter pauses are over before other workers learn of them. */
const PAUSE_MS_MIN = 10;

/** A limit's pauses are one record. Of n writes at once, all but one would have to be repeated. */
const writersByStore = new WeakMap<Store, KeyedMutex>();

/**
 * Called with the error of a failed task or step. If the error says that the called service wants a
 * pause (`pausesLimit` and `retryAfterMs`), pauses one of the task's limits, so that all tasks with
 * that limit and key wait and not only this one.
 *
 * `pausesLimit` is the name of the limit, or `true` for the task's last rate limit (`starts`), or
 * else its last limit. Resolves to whether the limit is paused now. Never rejects: without the
 * pause, the service will ask for it again.
 */
export async function pauseLimit(
  store: Store,
  runtime: Runtime,
  spec: SpecRecord,
  thrown: unknown,
): Promise<boolean> {
  const { id, limits = [] } = spec;
  const { pausesLimit, retryAfterMs = 0 } = hintsOf(thrown);
  const isNamed = typeof pausesLimit === "string";
  const limit = isNamed ? limits.find(({ name }) => name === pausesLimit) : defaultLimitOf(spec);
  if (isNamed && !limit) {
    publish("etask:limit:unknown", { id, limit: pausesLimit, option: "pausesLimit" });
  }
  if (!pausesLimit || !limit || retryAfterMs < PAUSE_MS_MIN) return false;
  const { name, key } = limit;
  const reason = `Requested by the service that task ${id} called`;
  const options = {
    for: Math.ceil(retryAfterMs),
    reason,
    ...(key !== undefined && { key: keyText(key) }),
  };
  const writers = writersByStore.getOrInsertComputed(store, () => new KeyedMutex());
  const paused = writers.pass(name, () => new Limits(store, runtime).pause(name, options));
  return paused.then(
    () => true,
    () => false,
  );
}

function defaultLimitOf(spec: SpecRecord): LimitRecord | undefined {
  // One customer's server must not pause a limit that the others share.
  if (spec.thirdParty) return partyLimitOf(spec);
  return spec.limits?.findLast(({ kind }) => kind === "starts") ?? spec.limits?.at(-1);
}
