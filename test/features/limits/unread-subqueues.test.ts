import { expect, test } from "vitest";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type { RangeOptions, RangePage, Store } from "../../../src/store/store.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { allSubqueuesRange } from "../../../src/task/keys/limit-keys.ts";
import { createWorld } from "../../support/world.ts";

/** More than a worker reads in one page. */
const KEYS = 300;

/** Answers reads of the lines of a single bucket only when it is told to. */
class SlowStore extends PassingStore {
  readonly #bucket = `${allSubqueuesRange("default").start}bill/`;
  readonly #told: Promise<void>;

  constructor(below: Store, told: Promise<void>) {
    super(below);
    this.#told = told;
  }

  override async range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    const isBucket = range.start.startsWith(this.#bucket);
    const page = await super.range(range, options);
    if (isBucket && (options?.limit ?? 0) > 100) await this.#told;
    return page;
  }
}

test("unread lines: few keys of one limit do not wait for the many of another one", async () => {
  await using world = createWorld();
  const bill = defineTask({
    name: "bill",
    limit: { key: (customer: number) => `c${customer}`, running: 1 },
    run: () => {},
  });
  const other = defineTask({ name: "other", limit: { running: 5 }, run: () => "here" });
  const told = Promise.withResolvers<void>();
  const app = await world.app([bill, other], {
    decorate: (store) => new SlowStore(store, told.promise),
  });
  await world.drive(app.limits.pause("bill"));
  await bill.delayMany(Array.from({ length: KEYS }, (_, customer) => customer));
  const waiting = await other.delay();
  await app.createWorker({ concurrency: 50 }).start();
  expect(await world.drive(waiting.result())).toBe("here");
  told.resolve(undefined);
});

test("unread lines: a task that comes while a worker reads many lines does not wait for that", async () => {
  await using world = createWorld();
  const ran: number[] = [];
  const bill = defineTask({
    name: "bill",
    limit: { key: (customer: number) => `c${customer}`, running: 1 },
    run: (customer) => void ran.push(customer),
  });
  const other = defineTask({ name: "other", limit: { running: 5 }, run: () => "here" });
  const told = Promise.withResolvers<void>();
  const app = await world.app([bill, other], {
    decorate: (store) => new SlowStore(store, told.promise),
  });
  await world.drive(app.limits.pause("bill"));
  await bill.delayMany(Array.from({ length: KEYS }, (_, customer) => customer));
  await app.createWorker({ concurrency: 50 }).start();
  await world.clock.advance(1_000);
  expect(await world.drive((await other.delay()).result())).toBe("here");
  // One more of a customer whose line was not read yet.
  await bill.delay(7);
  await world.clock.advance(1_000);
  told.resolve(undefined);
  await world.drive(app.limits.resume("bill"));
  await world.until(() => ran.length === KEYS + 1);
  expect(ran.toSorted((a, b) => a - b)).toEqual([...Array(KEYS).keys(), 7].sort((a, b) => a - b));
});

test("unread lines: a task that comes while a full worker reads them keeps its priority", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const free = Promise.withResolvers<void>();
  const run = (name: string) => {
    ran.push(name);
    return free.promise;
  };
  const bill = defineTask({
    name: "bill",
    limit: { key: (name: string) => name, running: 1 },
    run,
  });
  const limited = defineTask({ name: "limited", limit: { running: 5 }, run });
  const plain = defineTask({ name: "plain", run });
  const told = Promise.withResolvers<void>();
  const app = await world.app([bill, limited, plain], {
    decorate: (store) => new SlowStore(store, told.promise),
  });
  await world.drive(app.limits.pause("bill"));
  await bill.delayMany(Array.from({ length: KEYS }, (_, customer) => `c${customer}`));
  await plain.delayMany(["first", "ordinary"]);
  await app.createWorker({ concurrency: 1 }).start();
  await world.until(() => ran.length === 1);
  await limited.delay("urgent", { priority: 9 });
  await world.clock.advance(100);
  told.resolve(undefined);
  await world.clock.advance(5_000);
  free.resolve(undefined);
  await world.until(() => ran.length === 3);
  expect(ran).toEqual(["first", "urgent", "ordinary"]);
});
