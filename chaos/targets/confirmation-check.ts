import { createApp } from "../../src/app/app.ts";
import { systemClock } from "../../src/base/time/clock.ts";
import { StoreError } from "../../src/store/store-errors.ts";
import { finding, type Row } from "../oracle/judge.ts";

const PAUSE_MS = 100;

/**
 * Enqueues tasks in a store of its own, and checks that all confirmed ones exist. The oracle needs
 * an unbroken history, so it could not name the tasks that a failover has lost.
 */
export class ConfirmationCheck {
  readonly #confirmed: string[] = [];
  readonly #ownerUrl: string;

  constructor(ownerUrl: string) {
    this.#ownerUrl = ownerUrl;
  }

  /** Enqueues through `url` until `signal` aborts; after an error it sends the same task again. */
  async produce(url: string, signal: AbortSignal): Promise<void> {
    await using app = await createApp({ store: url, beat: false, logger: false });
    while (!signal.aborted) {
      const id = `order-${this.#confirmed.length}`;
      try {
        await app.tasks.enqueue("pay", null, { id });
        this.#confirmed.push(id);
      } catch (error) {
        if (!(error instanceof StoreError)) throw error;
      }
      await systemClock.sleep(PAUSE_MS);
    }
  }

  /** Looks up each confirmed task on the primary, and returns the line for the verdict. */
  async row(): Promise<Row> {
    await using app = await createApp({ store: this.#ownerUrl, beat: false, logger: false });
    const lost: string[] = [];
    for (const id of [...this.#confirmed]) {
      if (!(await app.tasks.get(id))) lost.push(id);
    }
    const findings = lost.map((id) => finding("P2", id, "it was confirmed, and is gone"));
    const counts = `${this.#confirmed.length} confirmed, ${lost.length} lost`;
    return { invariant: "P2", title: "confirmed tasks survive a failover", counts, findings };
  }
}
