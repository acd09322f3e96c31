/** `replace: "always"` beside the previous release. */
import { beforeAll, expect, test } from "vitest";
import { aborted } from "../../../src/base/async/aborted.ts";
import { ChatRefusedError, createChatHandler } from "../../../src/dashboard/index.ts";
import * as current from "../../../src/index.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { connect } from "../../stores/postgres/support.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { loadRelease } from "./load-release.ts";

const server = postgresForFile();
const unique = { key: "k", replace: "always" } as const;
const SOON = { timeout: HANG_MS };

let old: typeof current;
beforeAll(async () => {
  old = await loadRelease(PREVIOUS_RELEASE);
});

/** Starts a worker of a release. Its task with the input "late" succeeds once it is cancelled. */
async function work(release: typeof current, store: NonNullable<current.AppOptions["store"]>) {
  const began = Promise.withResolvers<void>();
  const run = async (input: string, ctx: current.TaskContext) => {
    if (input !== "late") return input;
    began.resolve();
    await aborted(ctx.signal);
    return input;
  };
  const tasks = [release.defineTask({ name: "job", run })];
  const app = await release.createApp({ store, tasks, logger: false });
  await app.createWorker().start();
  return { began: began.promise, [Symbol.asyncDispose]: () => app.close() };
}

test.each([
  [PREVIOUS_RELEASE, "tx"],
  [PREVIOUS_RELEASE, "SQL"],
  ["this release", "tx"],
  ["this release", "SQL"],
] as const)("always: with a worker of %s, a late call by %s succeeds", async (who, by) => {
  const store = newStoreIn(server().url);
  await using opened = await current.openStore(store);
  if (who === PREVIOUS_RELEASE) await useThirdLayout(opened);
  await using app = await current.createApp({ store, logger: false });
  await using worker = await work(who === PREVIOUS_RELEASE ? old : current, store);
  await app.tasks.enqueue("job", "late", { unique });
  await worker.began;
  const tx = await connect(store);
  await tx.query("BEGIN");
  const enqueue = `select ${/schema=(\w+)/.exec(store)?.[1]}.enqueue('job', '"next"', $1)`;
  if (by === "SQL") await tx.query(enqueue, [{ id: "next", unique }]);
  else await app.tasks.enqueue("job", "next", { id: "next", unique, tx });
  await tx.query("COMMIT").finally(() => tx.end());
  const ending = async () => {
    const task = await app.tasks.get("next");
    return task?.error?.code ?? task?.state;
  };
  await expect.poll(ending, SOON).toBe("succeeded");
});

test("always: an older worker runs the task if the cancel was in time", async () => {
  const storage = createMemoryStorage();
  await useThirdLayout(storage.open());
  await using app = await current.createApp({ store: storage.open(), logger: false });
  const first = await app.tasks.enqueue("job", "first", { unique });
  const next = await app.tasks.enqueue("job", "next", { unique });
  await using _worker = await work(old, storage.open());
  expect(await next.result()).toBe("next");
  expect((await first.state()).state).toBe("cancelled");
});

test("always: a chat's turn runs on an older worker after one that ignored its cancel", async () => {
  const storage = createMemoryStorage();
  await useThirdLayout(storage.open());
  await using app = await current.createApp({ store: storage.open(), logger: false });
  await using worker = await work(old, storage.open());
  const chats = createChatHandler(app, {
    secret: "a secret of at least 32 characters",
    authorize: () => "ada",
    history: async () => [],
    async start({ message, options }) {
      if (message.id === "refused") throw new ChatRefusedError("No.");
      await app.tasks.enqueue("job", message.id, options);
    },
  });
  const send = async (id: string) => {
    const body = JSON.stringify({
      message: { id, role: "user", parts: [{ type: "text", text: "Hello" }] },
    });
    const headers = { "content-type": "application/json" };
    const url = "http://localhost/chat?chat=c&action=send";
    const request = new Request(url, { method: "POST", headers, body });
    return (await (await chats.fetch(request)).json()) as { id: string };
  };
  const { id } = await send("late");
  await worker.began;
  expect(await send("refused")).toEqual({ message: "No." });
  expect(await app.tasks.get(id)).toMatchObject({ state: "running", cancel: undefined });
  expect(await app.tasks.handle((await send("next")).id).result()).toBe("next");
});
