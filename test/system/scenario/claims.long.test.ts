import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { type App, createApp } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { type ScenarioStore, scenarioStores } from "./stores.ts";
import { gate, note, tasks } from "./tasks.ts";
import { WorkerChild } from "./worker-child.ts";

const PRODUCERS = 5;
const CALLS = 20;

interface Bundle extends AsyncDisposable {
  readonly apps: readonly [App, ...App[]];
  readonly url: string;
  readonly input: { readonly log: string; readonly gate: string };
}

async function setup(open: () => Promise<ScenarioStore>, producers = 1): Promise<Bundle> {
  const { url, directory, ...store } = await open();
  const apps: App[] = [];
  for (let count = 0; count < producers; count += 1) {
    apps.push(await createApp({ store: url, tasks }));
  }
  const input = { log: join(directory, "log"), gate: join(directory, "gate") };
  await writeFile(input.log, "");
  return {
    apps: apps as [App, ...App[]],
    url,
    input,
    [Symbol.asyncDispose]: async () => {
      await Promise.all(apps.map((app) => app.close()));
      await store[Symbol.asyncDispose]();
    },
  };
}

describe.each(scenarioStores)("$name", ({ open }) => {
  test("a unique task whose worker is killed stays unique until it has ended", async () => {
    await using bundle = await setup(open);
    const { apps, url, input } = bundle;
    const [app] = apps;
    const unique = { unique: "disk/sdb" };
    await using first = await WorkerChild.start(url, {});
    const handle = await app.tasks.enqueue(gate.name, input, unique);
    await first.seen("etask:task:taken");
    first.signal("SIGKILL");
    await first.ended();
    const again = await app.tasks.enqueue(gate.name, input, unique);
    expect(again).toMatchObject({ id: handle.id, created: false });

    await first.kill(app.store);
    await using second = await WorkerChild.start(url, {});
    await second.seen("etask:task:taken");
    expect(await app.tasks.enqueue(gate.name, input, unique)).toMatchObject({ id: handle.id });
    await writeFile(input.gate, "");
    expect(await again.result({ timeout: HANG_MS })).toEqual({ pid: second.pid });
    expect(await handle.state()).toMatchObject({ attempt: 2, unique: "disk/sdb" });
    const next = await app.tasks.enqueue(gate.name, input, unique);
    expect(next.created).toBe(true);
    expect(await next.result({ timeout: HANG_MS })).toEqual({ pid: second.pid });
  });

  test("of a hundred producers that race one creates the task, whatever its claim", async () => {
    await using bundle = await setup(open, PRODUCERS);
    const claims = [
      { unique: "a" },
      { throttle: { key: "a", per: "1h" } },
      { debounce: { key: "a", wait: "1h" } },
    ];
    for (const claim of claims) {
      const racing = bundle.apps.flatMap((app, a) =>
        Array.from({ length: CALLS }, (_, n) => app.tasks.enqueue("x", a * CALLS + n, claim)),
      );
      const handles = await Promise.all(racing);
      expect(handles.filter(({ created }) => created)).toHaveLength(1);
      expect(new Set(handles.map(({ id }) => id)).size).toBe(1);
    }
    const { tasks: made } = await bundle.apps[0].backend.list();
    expect(made).toHaveLength(claims.length);
  });

  test("a debounce and a throttle of many calls from many producers run once each", async () => {
    await using bundle = await setup(open, PRODUCERS);
    const { apps, url, input } = bundle;
    const claims = [{ debounce: { key: "a", wait: 1_000 } }, { throttle: { key: "a", per: "1h" } }];
    const handles = [];
    for (const claim of claims) {
      const calls = apps.flatMap((app) =>
        Array.from({ length: 4 }, () => app.tasks.enqueue(note.name, input, claim)),
      );
      handles.push(...(await Promise.all(calls)));
    }
    // Not earlier, or a slow call could come after the debounced task has started.
    await using worker = await WorkerChild.start(url, { concurrency: 4 });
    for (const handle of handles) {
      expect(await handle.result({ timeout: HANG_MS })).toEqual({ pid: worker.pid });
    }
    await worker.seen("etask:task:taken", 2);
    expect(worker.all("etask:task:taken")).toHaveLength(2);
  });
});
