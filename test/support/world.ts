import { type App, type AppOptions, createApp } from "../../src/app/app.ts";
import type { Random } from "../../src/base/values/random.ts";
import { type AllLimits, ETCD_LIMITS } from "../../src/store/limits.ts";
import { createMemoryStorage, type MemoryStorage } from "../../src/store/memory/index.ts";
import type { Store } from "../../src/store/store.ts";
import type { RegisteredTask } from "../../src/task/define/task.ts";
import { createSeededRandom } from "../../src/testing/seeded-random.ts";
import { createVirtualClock, type VirtualClock } from "../../src/testing/virtual-clock.ts";
import { CommitHolds, type Held, type PartMatcher } from "./commit-holds.ts";
import { undeclaredIn } from "./declared-keys.ts";
import { wrongStateIn } from "./written-states.ts";

const DRIVE_MS_MAX = 3_600_000;

/** Apps that share one memory storage, on a clock that stands until it is moved. */
export interface World extends AsyncDisposable {
  readonly clock: VirtualClock;
  readonly random: Random;
  readonly storage: MemoryStorage;
  /** A client that belongs to no app. Unlike theirs, it accepts keys of any family. */
  readonly store: Store;
  /** One more app, closed with the world. `decorate` goes between it and the storage. */
  app(
    tasks?: readonly RegisteredTask[],
    options?: Partial<AppOptions> & { decorate?: (store: Store) => Store },
  ): Promise<App>;
  /** Moves the time until the promise is settled. */
  drive<T>(promise: Promise<T>): Promise<T>;
  /** Moves the time until `holds` does. */
  until(holds: () => boolean | Promise<boolean>): Promise<void>;
  /**
   * Makes a race happen: calls `start`, and moves the time until any client sends a commit with a
   * part that `matches`. That commit waits until it is released; all others go on.
   */
  hold<T = void>(matches: PartMatcher, start?: () => T | Promise<T>): Promise<Held<T>>;
}

/** Makes a client refuse wrong states, and keys that the table of key families lacks. */
function strictly(store: Store, storage: MemoryStorage, refusals: Error[], checksStates: boolean) {
  const commit = store.commit.bind(store);
  store.commit = (parts) => {
    const wrong = checksStates && wrongStateIn(parts, storage);
    const refusal = wrong ? new Error(`Task ${wrong.id}: ${wrong.what}.`) : undeclaredIn(parts);
    if (!refusal) return commit(parts);
    refusals.push(refusal);
    return Promise.reject(refusal);
  };
  return store;
}

/** Creates a {@link World}, by default with etcd's limits; chance follows from `seed`. */
export function createWorld(
  seed = 1,
  limits: AllLimits = ETCD_LIMITS,
  { checksStates = true } = {},
): World {
  const clock = createVirtualClock();
  const random = createSeededRandom(seed);
  const storage = createMemoryStorage({ clock, limits });
  const apps: App[] = [];
  const refusals: Error[] = [];
  const until = async (holds: () => boolean | Promise<boolean>) => {
    await clock.settle();
    for (let ms = 0; !(await holds());) {
      const step = Math.max(1, Math.min(clock.untilNextTimer() ?? 100, 1_000));
      ms += step;
      if (ms > DRIVE_MS_MAX) throw new Error("It did not come to pass within an hour.");
      await clock.advance(step);
    }
  };
  const drive = async <T>(promise: Promise<T>): Promise<T> => {
    let settled = false;
    const note = () => {
      settled = true;
    };
    promise.then(note, note);
    await until(() => settled);
    return promise;
  };
  const holds = new CommitHolds({ until, drive });
  return {
    clock,
    random,
    storage,
    store: holds.apply(storage.open()),
    app: async (tasks = [], { decorate = (store: Store) => store, ...options } = {}) => {
      const store = decorate(
        holds.apply(strictly(storage.open(), storage, refusals, checksStates)),
      );
      const app = await drive(
        createApp({ store, tasks, clock, random, logger: false, ...options }),
      );
      apps.push(app);
      return app;
    },
    drive,
    until,
    hold: (matches, start) => holds.hold(matches, start),
    [Symbol.asyncDispose]: async () => {
      holds.releaseAll();
      await drive(Promise.all(apps.map((app) => app.close())));
      // The loops of an app survive the errors of their store.
      if (refusals[0]) throw refusals[0];
    },
  };
}
