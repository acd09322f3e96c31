import { type BaseTask, defineTask, type TaskOptions } from "../../../src/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange, Store, WatchOptions } from "../../../src/store/store.ts";

export type Options = Pick<TaskOptions, "queue" | "when" | "limit" | "expiresIn" | "totalTimeout">;

export const HOUR = 3_600_000;
export const numbers = (length: number): number[] => Array.from({ length }, (_, number) => number);

/** Defines tasks that note each start as `name input`. */
export function createStarts() {
  const seen: string[] = [];
  return {
    seen,
    define(name: string, options: Options = {}): BaseTask<number, unknown> {
      const run = (input: number) => void seen.push(`${name} ${input}`);
      return defineTask({ name, ...options, run }) as never;
    },
  };
}

/** While it `lags`, its watches deliver no change of settings or pauses. */
export class LaggingSettings extends PassingStore {
  #lag: PromiseWithResolvers<void> | undefined;

  lag(): Disposable {
    const lag = Promise.withResolvers<void>();
    this.#lag = lag;
    return { [Symbol.dispose]: lag.resolve };
  }

  override async *watch(range: KeyRange, options: WatchOptions) {
    for await (const batch of this.below.watch(range, options)) {
      if (batch.events.some(({ key }) => key.startsWith("queue/"))) await this.#lag?.promise;
      yield batch;
    }
  }
}

/** Options for `world.app`, and the function that makes that app's workers miss pauses. */
export function withLag() {
  let lagging: LaggingSettings;
  const decorate = (store: Store) => {
    lagging = new LaggingSettings(store);
    return lagging;
  };
  return { options: { decorate }, lag: () => lagging.lag() };
}
