/** The procedures under "Backup and restore" in docs/operating. */
import { execFileSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { agentIn, agentKey } from "../../../src/task/read/live-agents.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";
import { ROOMY } from "../idle/support.ts";

const WAIT = { timeout: HANG_MS } as const;

async function makeFolder(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), "etask-restore-"));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  return folder;
}

test.concurrent.for([
  ["with new revisions", ["--bump-revision", "1000000000", "--mark-compacted"]],
  ["with its old revisions", []],
] as const)(
  "restore: etcd comes back %s, and no task stays running",
  async ([, flags], context) => {
    const folder = await mkdtemp(join(tmpdir(), "etask-restore-"));
    context.onTestFinished(() => rm(folder, { recursive: true, force: true }));
    await using server = await startEtcd();
    const gate = Promise.withResolvers<void>();
    const begun: string[] = [];
    const hold = (name: string) => {
      begun.push(name);
      return gate.promise;
    };
    const local = defineTask({ name: "local", run: hold });
    const format = rpcTask<string>({ name: "format", agent: "n", method: "hold" });
    await using app = await createApp({ store: server.url, tasks: [local, format], logger: false });
    await using _agent = await serveAgent({
      ...{ store: server.url, name: "n", callsMax: 1 },
      methods: { hold },
      idle: ROOMY,
    });
    const agentSays = (expected: object) =>
      vi.waitFor(async () => {
        const entry = await app.store.get(agentKey("n"));
        context.expect(entry && agentIn(entry)).toMatchObject(expected);
      }, HANG_MS);
    await app.createWorker().start();
    const ids = [await local.delay("local"), ...(await format.delayMany(["sda", "sdb"]))].map(
      ({ id }) => id,
    );
    await vi.waitUntil(() => begun.length === 2, { timeout: HANG_MS });
    await agentSays({ free: 0 });
    const isWaiting = async () => (await app.tasks.get(ids[2] as string))?.state === "scheduled";
    await vi.waitUntil(isWaiting, { timeout: HANG_MS });

    await server.ctl("snapshot", "save", join(folder, "etask.db"));
    gate.resolve();
    await Promise.all(ids.map((id) => app.tasks.handle(id).result(WAIT)));
    // The agent has nothing more to report, and the snapshot says that it is full.
    await agentSays({ free: 1, room: { idle: true } });
    const later = await local.delay("later", { in: "1h" });
    await server.restore(join(folder, "etask.db"), ...flags);

    await using operator = await createApp({ store: server.url, beat: false, logger: false });
    const ends = await Promise.all(ids.map((id) => operator.tasks.handle(id).settle(WAIT)));
    context.expect(ends.map(({ state }) => state)).toEqual(ids.map(() => "succeeded"));
    // The agent still remembers the results of its calls.
    context.expect(begun.filter((name) => name !== "local").toSorted()).toEqual(["sda", "sdb"]);
    context.expect(await operator.tasks.get(later.id)).toBeUndefined();
  },
);

test("restore: a copy of the embedded store has its tasks as they were", async () => {
  const folder = await makeFolder();
  const [live, copy] = [join(folder, "etask"), join(folder, "copy")];
  const double = defineTask({ name: "double", run: (n: number) => 2 * n });
  const open = () => createApp({ store: `embedded:${live}`, tasks: [double], logger: false });
  const work = async () => {
    await using app = await open();
    await app.createWorker().start();
    return await app.tasks.handle("waiting").result(WAIT);
  };
  const enqueue = async (id: string) => {
    await using _app = await open();
    await double.delay(21, { id });
  };
  await enqueue("waiting");
  execFileSync("cp", ["-a", live, copy]);
  await enqueue("later");
  expect(await work()).toBe(42);

  await rm(live, { recursive: true });
  execFileSync("cp", ["-a", copy, live]);
  {
    await using app = await open();
    const { items } = await app.tasks.list();
    expect(items.map(({ id, state }) => [id, state])).toEqual([["waiting", "pending"]]);
  }
  expect(await work()).toBe(42);
});
