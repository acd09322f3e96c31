import { PassingStore } from "../../src/store/passing-store.ts";
import type { KeyRange, WatchEvent, WatchOptions } from "../../src/store/store.ts";

/** A store that says, like etcd, that its watches may lose events. */
export class LossyStore extends PassingStore {
  /** Chooses the events to lose. */
  loses: (event: WatchEvent) => boolean = () => false;

  override get hasLosslessWatches() {
    return false;
  }

  override async *watch(range: KeyRange, options: WatchOptions) {
    for await (const batch of this.below.watch(range, options)) {
      const events = batch.events.filter((event) => !this.loses(event));
      if (events.length > 0 || batch.events.length === 0) yield { ...batch, events };
    }
  }
}
