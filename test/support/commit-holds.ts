import type { Part } from "../../src/store/part.ts";
import type { Store } from "../../src/store/store.ts";

export type PartMatcher = (part: Part) => boolean;

/** A commit that waits between its reads and the store. */
export interface Held<T> {
  /** Sends the commit, and returns what the operation has answered in the end. */
  release(): Promise<T>;
}

/** How a test waits: in virtual time, it must move the clock. */
interface Waiting {
  until(holds: () => boolean): Promise<void>;
  drive<T>(promise: Promise<T>): Promise<T>;
}

interface Hold {
  readonly matches: PartMatcher;
  readonly released: ReturnType<typeof Promise.withResolvers<void>>;
  answer?: Promise<unknown>;
}

/** Matches a part that puts or deletes a key that begins with `prefix`. */
export function writing(prefix: string): PartMatcher {
  return ({ writes }) => writes.some(({ key }) => key.startsWith(prefix));
}

/** Matches a part that puts a key that begins with `prefix`. */
export function putting(prefix: string): PartMatcher {
  return ({ writes }) => writes.some(({ op, key }) => op === "put" && key.startsWith(prefix));
}

/** Matches a part that deletes a key that begins with `prefix`. */
export function deleting(prefix: string): PartMatcher {
  return ({ writes }) => writes.some(({ op, key }) => op === "delete" && key.startsWith(prefix));
}

/** Holds single commits of some stores, so that another party can act first. See `World.hold`. */
export class CommitHolds {
  readonly #waiting: Waiting;
  readonly #holds: Hold[] = [];

  constructor(waiting: Waiting) {
    this.#waiting = waiting;
  }

  /** Makes the commits of `store` subject to holds, and returns it. */
  apply(store: Store): Store {
    const commit = store.commit.bind(store);
    store.commit = (parts) => {
      const hold = this.#holds.find(({ answer, matches }) => !answer && parts.some(matches));
      if (!hold) return commit(parts);
      const answer = hold.released.promise.then(() => commit(parts));
      hold.answer = answer;
      return answer;
    };
    return store;
  }

  async hold<T>(matches: PartMatcher, start?: () => T | Promise<T>): Promise<Held<T>> {
    const hold: Hold = { matches, released: Promise.withResolvers<void>() };
    this.#holds.push(hold);
    const outcome = Promise.resolve(start?.() as T);
    let hasFailed = false;
    outcome.catch(() => {
      hasFailed = true;
    });
    await this.#waiting.until(() => hold.answer !== undefined || hasFailed);
    if (hold.answer === undefined) await outcome;
    return {
      release: async () => {
        hold.released.resolve();
        await this.#waiting.drive(Promise.allSettled([hold.answer]));
        return await this.#waiting.drive(outcome);
      },
    };
  }

  /** For the end of a test that has failed before its release. */
  releaseAll(): void {
    for (const { released } of this.#holds.splice(0)) released.resolve();
  }
}
