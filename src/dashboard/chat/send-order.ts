/** Keeps an edit apart from the other sends of its chat that this process is handling. */

import type { Clock } from "../../base/time/clock.ts";
import { FeedRefusal } from "../feed/refusal.ts";

const WAIT_MS_MAX = 15_000;

interface Send {
  readonly deletes: boolean;
  readonly done: Promise<unknown>;
}

/** Without it, one `start` could delete the message whose turn another is about to enqueue. */
export class SendOrder {
  readonly #clock: Clock;
  /** By the chat's tag. */
  readonly #sends = new Map<string, Set<Send>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs `work` after the earlier sends. Two that delete nothing do not wait for each other. */
  async run<Result>(tag: string, deletes: boolean, work: () => Promise<Result>): Promise<Result> {
    const sends = this.#sends.get(tag) ?? new Set();
    const done = this.#after([...sends].filter((each) => deletes || each.deletes)).then(work);
    const send = { deletes, done };
    this.#sends.set(tag, sends.add(send));
    try {
      return await done;
    } finally {
      sends.delete(send);
      if (sends.size === 0) this.#sends.delete(tag);
    }
  }

  async #after(earlier: readonly Send[]): Promise<void> {
    if (earlier.length === 0) return;
    await new Promise((resolve, reject) => {
      const cancelTimer = this.#clock.after(WAIT_MS_MAX, () =>
        reject(new FeedRefusal(503, "The chat is busy with another message. Try again later.")),
      );
      void Promise.allSettled(earlier.map(({ done }) => done))
        .then(cancelTimer)
        .then(resolve);
    });
  }
}
