import { PassingStore } from "../../src/store/passing-store.ts";
import type { KeyRange, WatchEvent, WatchOptions } from "../../src/store/store.ts";

/** A store that says, like etcd, that its watches may lose events. */
export class LossyStore extends PassingStore {
  /** Chooses the events to lose. */
  loses: (event: WatchEvent) => boolean = () => false;
  #opened = 0;
  #silent = 0;

  override get hasLosslessWatches() {
    return false;
  }

  /** The watches that have been opened so far deliver nothing more. */
  silenceOpenWatches(): void {
    this.#silent = this.#opened;
  }

  override async *watch(range: KeyRange, options: WatchOptions) {
    const number = ++this.#opened;
    for await (const batch of this.below.watch(range, options)) {
      if (number <= this.#silent) continue;
      const events = batch.events.filter((event) => !this.loses(event));
      if (events.length > 0 || batch.events.length === 0) yield { ...batch, events };
    }
  }
}
