import { expect, test } from "vitest";
import { createApp, openStore } from "../../../src/index.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { makeSandbox } from "../cli/command.ts";
import { createStarts, LaggingSettings, numbers } from "./support.ts";

async function startEmbedded() {
  const sandbox = await makeSandbox();
  return Object.assign(sandbox, { url: sandbox.store });
}

test.each([
  ["the embedded store", startEmbedded],
  ["etcd", startEtcd],
  ["PostgreSQL", startPostgres],
] as const)("on %s, workers that have not seen a pause take no paused task", async (_, start) => {
  await using server = await start();
  await using store = await openStore(server.url);
  const lagging = new LaggingSettings(store);
  const { seen, define } = createStarts();
  const [job, other] = [define("job"), define("other")];
  await using app = await createApp({ store: lagging, tasks: [job, other], logger: false });
  const refusals = { default: Promise.withResolvers(), more: Promise.withResolvers() };
  const commit = lagging.commit.bind(lagging);
  lagging.commit = async (parts) => {
    const results = await commit(parts);
    for (const [at, { guards }] of parts.entries()) {
      const [, queue] = guards.find(({ key }) => key.startsWith("ready/"))?.key.split("/") ?? [];
      if (queue && !results[at]?.applied) refusals[queue as "more"].resolve(undefined);
    }
    return results;
  };
  for (const [queue, queues] of [
    ["default", ["default"]],
    ["more", "*"],
  ] as const) {
    await using worker = app.createWorker({ queues });
    await worker.start();
    await (await other.delay(0, { queue })).result();
    seen.length = 0;
    const handles = [];
    {
      using _ = lagging.lag();
      await app.types.pause("job");
      handles.push(...(await job.delayMany(numbers(20), { queue })));
      await refusals[queue].promise;
    }
    await (await other.delay(1, { queue })).result();
    expect(seen).toEqual(["other 1"]);
    await app.types.resume("job");
    await Promise.all(handles.map((handle) => handle.result()));
  }
});
