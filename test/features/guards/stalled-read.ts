import { PassingStore } from "../../../src/store/passing-store.ts";
import type { Store } from "../../../src/store/store.ts";
import type { World } from "../../support/world.ts";

/**
 * For a race between two reads of one operation: an app whose first read of a key that begins with
 * `prefix`, once `isDue` holds, waits until `resume`. `stalled` moves the time until then.
 */
export async function appWithStalledRead(world: World, prefix: string, isDue = () => true) {
  const resumed = Promise.withResolvers<void>();
  let hasStalled = false;
  const stall = async (key: string) => {
    if (hasStalled || !key.startsWith(prefix) || !isDue()) return;
    hasStalled = true;
    await resumed.promise;
  };
  class StallingStore extends PassingStore {
    override async get(key: string) {
      await stall(key);
      return this.below.get(key);
    }

    override async range(...[range, options]: Parameters<Store["range"]>) {
      await stall(range.start);
      return this.below.range(range, options);
    }
  }
  const app = await world.app([], { beat: false, decorate: (store) => new StallingStore(store) });
  return { app, stalled: () => world.until(() => hasStalled), resume: () => resumed.resolve() };
}
