import { InvalidOptionsError } from "../base/errors.ts";
import type { StoreInbox } from "../store/inbox.ts";
import { keyAbsent, put } from "../store/part.ts";
import type { Store } from "../store/store.ts";
import { currentRevision } from "../task/read/current-revision.ts";

/**
 * The inbox of a test's store. It has no database and cannot learn how a transaction ends, so it
 * takes every deposit in at once, whatever `tx` is.
 */
export function testInbox(store: Store): StoreInbox {
  return {
    pending: () => undefined,
    async read(_tx, keys) {
      const entries = await Promise.all(keys.map((key) => store.get(key)));
      return entries.filter((entry) => entry !== undefined);
    },
    async put(tx, deposits) {
      if (Object(tx) !== tx) throw new InvalidOptionsError("tx must be an object, also in a test.");
      const before = await currentRevision(store);
      for (const { key, value, others, refusedKey } of deposits) {
        const writes = [{ key, value }, ...others].map((each) => put(each.key, each.value));
        const [result] = await store.commit([{ guards: [keyAbsent(key)], writes }]);
        if (!result?.applied)
          await store.commit([{ guards: [], writes: [put(refusedKey, value)] }]);
      }
      return before;
    },
  };
}
