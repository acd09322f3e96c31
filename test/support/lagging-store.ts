import { PassingStore } from "../../src/store/passing-store.ts";
import { createResolvingStore } from "../../src/store/resolving-store.ts";
import type { Store } from "../../src/store/store.ts";
import { StoreUnavailableError } from "../../src/store/store-errors.ts";
import type { World } from "./world.ts";

/** Delays each commit by half of `ms` to `ms`, and loses the share `lost` of the answers. */
export function laggingStore(
  { clock, random }: World,
  { ms, lost = 0 }: { readonly ms: number; readonly lost?: number },
): (store: Store) => Store {
  class LaggingStore extends PassingStore {
    override async commit(...[parts]: Parameters<Store["commit"]>) {
      await clock.sleep(Math.ceil((ms * (1 + random.next())) / 2));
      const results = await this.below.commit(parts);
      if (random.next() < lost) throw new StoreUnavailableError("The answer is lost.", "unknown");
      return results;
    }
  }
  return (store) => createResolvingStore(new LaggingStore(store), { clock, random });
}
