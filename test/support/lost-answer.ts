import { PassingStore } from "../../src/store/passing-store.ts";
import { createResolvingStore } from "../../src/store/resolving-store.ts";
import type { Store } from "../../src/store/store.ts";
import { StoreUnavailableError } from "../../src/store/store-errors.ts";
import { writtenKeys } from "./troubled-store.ts";
import type { World } from "./world.ts";

/**
 * Applies the first commit that writes below `prefix` while `isDue` holds, and reports its loss
 * after 3 s.
 */
export function losingAnswer(
  { clock, random }: World,
  prefix: string,
  isDue = () => true,
): (store: Store) => Store {
  let hasLost = false;
  class LosingStore extends PassingStore {
    override async commit(...[parts]: Parameters<Store["commit"]>) {
      const results = await this.below.commit(parts);
      const keys = writtenKeys(parts);
      if (hasLost || !isDue() || !keys.some((key) => key.startsWith(prefix))) return results;
      hasLost = true;
      await clock.sleep(3_000);
      throw new StoreUnavailableError("The answer is lost.", "unknown");
    }
  }
  return (store) => createResolvingStore(new LosingStore(store), { clock, random });
}
