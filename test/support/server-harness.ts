import { systemClock } from "../../src/base/time/clock.ts";
import type { Store } from "../../src/store/store.ts";
import type { StoreUpkeep } from "../../src/store/upkeep.ts";
import type { ClockedHarness } from "./store-harness.ts";

/** A harness for a store on a server; each call of `open` gives another client. Time is real. */
export async function openServerHarness(
  open: () => Promise<Store & StoreUpkeep>,
): Promise<ClockedHarness> {
  const opened: Store[] = [];
  const another = async () => {
    const store = await open();
    opened.push(store);
    return store;
  };
  const store = await another();
  return {
    store,
    clock: systemClock,
    namespaceBytes: 0,
    elapse: (ms) => systemClock.sleep(ms),
    compact: (revision) => store.compact(revision),
    another,
    async [Symbol.asyncDispose]() {
      await Promise.all(opened.map((each) => each.close()));
    },
  };
}
