/** An app in memory whose transactions leave requests, which the test carries out itself. */
import type { AppOptions } from "../../../src/app/app-options.ts";
import { fieldsIn } from "../../../src/base/values/json.ts";
import {
  carryOutEntries,
  carryOutRequests,
  type RequestDeps,
} from "../../../src/broker/requests/carry-out.ts";
import { type Deposit, REQUEST_PREFIX, type StoreInbox } from "../../../src/store/inbox.ts";
import { put } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { testInbox } from "../../../src/testing/test-inbox.ts";
import { createWorld } from "../../support/world.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";

const NEVER = new AbortController().signal;

/** Its searches find nothing, so no direct call waits for a request. */
class RequestingStore extends PassingStore {
  override get inbox(): StoreInbox {
    const revision = async () => (await this.range(prefixRange("meta"))).revision;
    return {
      ...testInbox(this),
      put: (tx, deposits) => {
        (tx as Deposit[]).push(...deposits);
        return revision();
      },
      requests: {
        isUsed: true,
        takeIn: async () => {},
        isWaiting: async () => false,
        search: async () => [],
        behindLarge: async () => [],
        takeInAhead: async () => {},
        momentIn: async () => ({ asOf: await revision(), deposits: [] }),
      },
    };
  }
}

/** Opens the world and its app. In a pass over the requests, each page uses up an event's turn. */
export async function requestingWorld(tasks: readonly RegisteredTask[], options: AppOptions = {}) {
  const world = createWorld();
  const { clock, random, storage } = world;
  const decorate = (store: Store) => new RequestingStore(store);
  const app = await world.app(tasks, { ...options, decorate });
  let number = 1_000;
  /** Commits what `act` leaves, also if that throws. Only requests may be left. */
  const commit = async <T>(act: (tx: object) => Promise<T>): Promise<T> => {
    const rows: Deposit[] = [];
    const transaction = number;
    await using _commit = {
      [Symbol.asyncDispose]: async () => {
        for (const { key, value } of rows) {
          const position = `1.${number++}.${transaction}#${key.slice(REQUEST_PREFIX.length)}`;
          storage.commit([{ guards: [], writes: [put(REQUEST_PREFIX + position, value)] }]);
        }
      },
    };
    return await world.drive(act(rows));
  };
  const { store, producer, payloadBytesMax, nextSequence } = app.services;
  const keys = (prefix: string) => storage.range(prefixRange(prefix), {}).entries;
  const payments = (id?: string): unknown[] =>
    keys(id === undefined ? "mail/" : `mail/${id}#`)
      .filter(({ key }) => key.includes("#payment/"))
      .map(({ value }) => fieldsIn(value).value);
  // Time passes with each signal that is stored, and not otherwise.
  const monotonic = () => 2 * payments().length;
  const deps: RequestDeps = {
    clock: { ...createWrongClock(clock), monotonic },
    random,
    store,
    stored: world.store,
    payloadBytesMax,
    nextSequence,
    enqueue: producer.enqueueRequested.bind(producer),
  };
  const pass = async () =>
    carryOutEntries(deps, (await store.range(prefixRange(REQUEST_PREFIX))).entries, NEVER);
  return {
    ...world,
    app,
    commit,
    keys,
    /** The values of the unread signals `payment`, of one task or of all. */
    payments,
    /** One pass; resolves to whether no event needs another. */
    pass: () => world.drive(pass()),
    /** The same, for `hold`. */
    beginPass: pass,
    /** All passes, by so many processes at once. */
    carryOut: (processes = 1) =>
      world.drive(
        Promise.all(Array.from({ length: processes }, () => carryOutRequests(deps, NEVER))),
      ),
  };
}
