import { expect, test } from "vitest";
import { createClient, type FollowAllOptions, type TaskAnswer } from "../../../src/client/index.ts";
import { followViews } from "../../../src/dashboard/followed-views.ts";
import { NotFound } from "../../../src/dashboard/refusal.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import type { View } from "../../../src/dashboard/views/view.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type { RangeOptions } from "../../../src/store/store.ts";
import { holdStore } from "../../support/held-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { readView } from "./read-view.ts";
import { serveDashboard } from "./support.ts";

const VISITOR = { rights: new Set(["read", "payloads"] as const), user: undefined };
const MINUTE_MS = 60_000;

type Heard = { answer?: { at: number }; ageMs?: number; heardAt: number };

/** The dashboard's views, each of which takes the given time and answers with when it began. */
async function timedViews(
  world: World,
  readMs: Record<string, number>,
  answerOf = (_name: string, at: number): object => ({ at }),
) {
  const { clock } = world;
  const cache = new ViewCache(await world.app([], { beat: false }), clock);
  const reads: Record<string, number> = {};
  const requestOf = (name: string, query = new URLSearchParams()) => {
    const read = async () => {
      const at = clock.monotonic();
      reads[name] = (reads[name] ?? 0) + 1;
      await clock.sleep(readMs[name] ?? 20);
      return answerOf(name, at);
    };
    const { after: _after, ...view } = VIEWS[name] as View;
    return { name, view: { ...view, read }, query, visitor: VISITOR };
  };
  /** Follows for a minute over streams of 5 s, and returns each view's events with their times. */
  const follow = async (names: string[]) => {
    const endsAt = clock.monotonic() + MINUTE_MS;
    const heard = names.map((): Heard[] => []);
    const options = { clock, signal: new AbortController().signal, ms: 5_000, sendsAges: true };
    const read = (name: string, query: URLSearchParams, signal: AbortSignal) =>
      cache.follow(requestOf(name, query), signal);
    while (clock.monotonic() < endsAt) {
      for await (const text of followViews(names, read, options)) {
        const { look, ...event } = JSON.parse(text);
        heard[look]?.push({ ...event, heardAt: clock.monotonic() });
      }
    }
    return (name: string) => heard[names.indexOf(name)] ?? [];
  };
  return { cache, reads, requestOf, follow };
}

/** The greatest age that an answer has reached before the next one arrived. */
function oldestOf(events: Heard[]) {
  const answers = events.flatMap(({ answer, heardAt }) => (answer ? { ...answer, heardAt } : []));
  expect(answers.length).toBeGreaterThan(2);
  return Math.max(...answers.map(({ at }, n) => (answers[n + 1]?.heardAt ?? at) - at));
}

test("dashboard: no view is older than 2 s beside an expensive one", async () => {
  await using world = createWorld();
  const { reads, follow } = await timedViews(world, { errors: 7_000, tasks: 250 });
  const names = Object.keys(VIEWS).filter((name) => name !== "errors" && name !== "health");
  const heard = await world.drive(follow(["errors", ...names]));
  expect(names.filter((name) => oldestOf(heard(name)) > 2_000)).toEqual([]);
  expect(["task", "tree", "log"].filter((name) => oldestOf(heard(name)) > 1_000)).toEqual([]);
  // Its read outlasts a stream, and is followed by a pause of 30 s.
  expect(reads.errors).toBe(2);
  expect(new Set(heard("errors").flatMap(({ answer }) => answer?.at ?? [])).size).toBe(2);
});

test("dashboard: a single slow read does not pause a cheap view", async () => {
  await using world = createWorld();
  const readMs = { task: 20 };
  const { follow } = await timedViews(world, readMs, (_name, at) => {
    // One read is held up, as by a busy process or a failover.
    readMs.task = at - startedAt > 4_000 && at - startedAt <= 4_500 ? 2_000 : 20;
    return { at };
  });
  const startedAt = world.clock.monotonic();
  const heard = await world.drive(follow(["task"]));
  expect(oldestOf(heard("task"))).toBeGreaterThan(2_000);
  expect(oldestOf(heard("task"))).toBeLessThan(3_000);
});

test("dashboard: ten followers cost as much as one, also of a refused view", async () => {
  const readsOf = async (followers: number) => {
    await using world = createWorld();
    const { reads, follow } = await timedViews(world, { errors: 1_000 }, (name, at) => {
      if (name === "task") throw new NotFound("There is no such task.");
      return { at };
    });
    const following = Array.from({ length: followers }, async (_, n) => {
      await world.clock.sleep(37 * n);
      await follow(["overview", "errors", "task"]);
    });
    await world.drive(Promise.all(following));
    return reads;
  };
  const [one, ten] = [await readsOf(1), await readsOf(10)];
  expect(one.overview).toBeLessThanOrEqual(61);
  for (const name of ["overview", "errors", "task"]) {
    expect(ten[name], name).toBeLessThanOrEqual(1.25 * Number(one[name]));
  }
});

test("dashboard: a follower learns the age of an answer that has not changed", async () => {
  await using world = createWorld();
  const { follow } = await timedViews(world, { errors: 1_000 }, () => ({ same: true }));
  const heard = await world.drive(follow(["errors", "overview"]));
  const ages = (name: string) => heard(name).flatMap(({ ageMs }) => ageMs ?? []);
  expect(ages("overview").length).toBeGreaterThan(55);
  expect(Math.max(...ages("overview"))).toBeLessThan(1_100);
  // It counts from the start of the read, and a new stream tells the age of a cached answer.
  expect(ages("errors")[0]).toBe(1_000);
  expect(Math.max(...ages("errors"))).toBeGreaterThan(5_000);
});

test("dashboard: requests during a read share one further read, which begins later", async () => {
  await using world = createWorld();
  const { cache, reads, requestOf } = await timedViews(world, { errors: 1_000 });
  const asking = Array.from({ length: 10 }, async (_, n) => {
    await world.clock.sleep(50 * n);
    const askedAt = world.clock.monotonic();
    return (await cache.read(requestOf("errors"))).readAt - askedAt;
  });
  expect(Math.min(...(await world.drive(Promise.all(asking))))).toBe(0);
  expect(reads.errors).toBe(2);
});

test("dashboard: a new follower gets a fresh answer, unless it accepts an older one", async () => {
  await using served = await serveDashboard();
  const client = createClient({ url: served.url });
  const namesQueue = async (options: FollowAllOptions) => {
    const answers = client.followAll([["health"]], options);
    const { value } = await answers.next();
    await answers.return();
    return JSON.stringify(value).includes("mail");
  };
  expect(await namesQueue({})).toBe(false);
  await served.app.tasks.enqueue("send", 1, { queue: "mail" });
  expect(await namesQueue({ maxAgeMs: () => MINUTE_MS })).toBe(false);
  await expect.poll(() => namesQueue({})).toBe(true);
  const refused = await fetch(`${served.url}api/follow?look=health&maxAgeMs=soon`);
  expect(await refused.text()).toContain("maxAgeMs must be");
});

test("dashboard: a task's state and its explanation are from one moment", async () => {
  class Interrupted extends PassingStore {
    rival: (() => Promise<unknown>) | undefined;
    override async range(range: KeyRange, options?: RangeOptions) {
      const page = await this.below.range(range, options);
      if (page.entries.some(({ key }) => key.includes("order-7"))) await this.rival?.();
      return page;
    }
  }
  await using world = createWorld();
  const held = holdStore(Interrupted);
  const app = await world.app([], { decorate: held.decorate, beat: false });
  const other = await world.app([], { beat: false });
  await other.tasks.enqueue("x", 1, { id: "order-7" });
  held.store.rival = () => other.tasks.cancel("order-7");
  const { task, why } = await readView<TaskAnswer>(world, app, "task?id=order-7");
  expect([task.state, why.state]).toEqual(["pending", "pending"]);
  expect(await other.tasks.get("order-7")).toMatchObject({ state: "cancelled" });
});
