/** A job is shown by its name, to those who may see its data. */
import { expect, test } from "vitest";
import { Queue, Worker } from "../../../src/bullmq/index.ts";
import type {
  ErrorList,
  LimitAnswer,
  Overview,
  TaskAnswer,
  TaskList,
  WorkerList,
} from "../../../src/client/index.ts";
import { encrypt } from "../../../src/codec/index.ts";
import type { Redact } from "../../../src/dashboard/redaction.ts";
import { ViewCache } from "../../../src/dashboard/view-cache.ts";
import type { View } from "../../../src/dashboard/views/view.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { failAlways, openShop } from "./shop.ts";

const CODEC = { codec: encrypt({ keys: [Buffer.alloc(32)] }) };

/** A shop in which a job `older` has failed, and then one with this name. */
async function failedShop(name: string, ...options: Parameters<typeof openShop>) {
  const shop = await openShop(...options);
  const { world } = shop;
  await shop.work(failAlways);
  await shop.add("older");
  await world.clock.advance("1s");
  const id = await shop.add(name);
  await world.clock.advance("3m");
  const read = async <Answer>(
    look: string,
    { redact, payloads = true, app = shop.app }: Reader,
  ) => {
    const [view = "", query] = look.split("?");
    const rights = new Set(payloads ? (["read", "payloads"] as const) : (["read"] as const));
    const request = { name: view, view: VIEWS[view] as View, query: new URLSearchParams(query) };
    const cache = new ViewCache(app, world.clock, redact);
    const answer = cache.read({ ...request, visitor: { rights, user: undefined } });
    return JSON.parse((await world.drive(answer)).text) as Answer;
  };
  type Reader = { redact?: Redact; payloads?: boolean; app?: typeof shop.app };
  /** The label in the list, on the task's page, on its card, and in its group of errors. */
  const labels = async (reader: Reader = {}) => [
    (await read<TaskList>("tasks", reader)).rows.find((row) => row.id === id)?.label,
    (await read<TaskAnswer>(`task?id=${id}`, reader)).why.label,
    (await read<Overview>("overview", reader)).concerns.find(({ code }) => code === "failed")
      ?.label,
    ...(reader.payloads === false
      ? []
      : (await read<ErrorList>("errors", reader)).groups.map(({ label }) => label)),
  ];
  return { ...shop, id, labels, read };
}

test("bullmq: lists, why, cards and one group of errors show the name, as redact leaves it", async () => {
  const { app, id, labels, posts } = await failedShop("reset-ada");
  expect((await app.tasks.why(id)).label).toBe("reset-ada");
  expect(await labels()).toEqual(Array(4).fill("reset-ada"));
  const redact: Redact = (task) => ({ ...task, input: { name: "***" } });
  expect(await labels({ redact })).toEqual(Array(4).fill("***"));
  expect(await labels({ payloads: false })).toEqual(Array(3).fill(undefined));
  expect(posts.join()).toContain("TypeError");
  expect(posts.join()).not.toContain("reset-ada");
});

test.each([
  ["plain", {}, 1],
  ["encrypted", CODEC, 0],
])("bullmq: a post quotes the name, and the store has no copy: %s", async (_, options, count) => {
  const { world, id, posts } = await failedShop("@ada\nhttps://bob:pw@a.example", true, options);
  const [line] = /Label of .*/.exec(posts[0] ?? "") ?? [];
  expect(line?.replaceAll("\u200b", "")).toBe(
    'Label of one task: "@ada https://bob:***@a.example"',
  );
  expect(line).not.toMatch(/@ada|:\/\//);
  const { entries } = await world.store.range(prefixRange(""), { limit: 1_000 });
  const holders = entries.filter(({ key, value }) =>
    `${key}${Buffer.from(value)}`.includes("@ada"),
  );
  expect(holders.map(({ key }) => key)).toEqual([`task/${id}#spec`].slice(0, count));
});

test("bullmq: a process without the key shows no name", async () => {
  const { world, labels } = await failedShop("reset-ada", false, CODEC);
  expect(await labels()).toEqual(Array(4).fill("reset-ada"));
  expect(await labels({ app: await world.app([]) })).toEqual(Array(4).fill(undefined));
});

test("bullmq: workers and limits show the name, to those who may see it", async () => {
  const { world, read } = await failedShop("failed");
  const end = Promise.withResolvers<void>();
  const reports = new Queue("reports", { app: await world.app([]) });
  const limiter = { max: 1, duration: 3_600_000 };
  const worker = new Worker("reports", () => end.promise, { app: await world.app([]), limiter });
  await world.drive(worker.waitUntilReady());
  await world.drive(reports.addBulk(["daily", "weekly"].map((name) => ({ name, data: {} }))));
  await world.clock.advance("5s");
  const labels = async (payloads: boolean) => {
    const { rows } = await read<WorkerList>("workers", { payloads });
    const { first = [] } = await read<LimitAnswer>("limit?name=bull-reports", { payloads });
    return [...rows.flatMap(({ tasks = [] }) => tasks), ...first].map(({ label }) => label);
  };
  const [shown, hidden] = [await labels(true), await labels(false)];
  end.resolve();
  await world.drive(Promise.all([worker.close(), reports.close()]));
  expect(shown).toEqual(["daily", "weekly"]);
  expect(hidden).toEqual([undefined, undefined]);
});
