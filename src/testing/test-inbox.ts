/**
 * Lets code that passes `tx` run in a test app, which has no database.
 *
 * With PostgreSQL, an enqueue with `tx` inserts a row, a deposit, into a table in the user's
 * transaction. That table is the store's inbox, and the store copies the deposit's keys out of it
 * once the transaction has committed. A test cannot learn how a transaction ends, so this inbox
 * writes every deposit to the store at once, whatever `tx` is.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import type { StoreInbox } from "../store/inbox.ts";
import { keyAbsent, put } from "../store/part.ts";
import type { Store } from "../store/store.ts";
import { currentRevision } from "../task/read/current-revision.ts";

/** Creates the inbox for the store of a test app. */
export function testInbox(store: Store): StoreInbox {
  return {
    // No deposit ever waits for its transaction.
    pending: () => undefined,
    async read(_tx, keys) {
      const entries = await Promise.all(keys.map((key) => store.get(key)));
      return entries.filter((entry) => entry !== undefined);
    },
    // Returns a revision from before the writes, so that a watch from there sees them.
    async put(tx, deposits) {
      if (Object(tx) !== tx) throw new InvalidOptionsError("tx must be an object, also in a test.");
      const before = await currentRevision(store);
      for (const { key, value, others, refusedKey } of deposits) {
        const writes = [{ key, value }, ...others].map((each) => put(each.key, each.value));
        const [result] = await store.commit([{ guards: [keyAbsent(key)], writes }]);
        // As in a real inbox, a deposit whose key exists already is stored under `refusedKey`.
        if (!result?.applied)
          await store.commit([{ guards: [], writes: [put(refusedKey, value)] }]);
      }
      return before;
    },
  };
}
