import { readFile } from "node:fs/promises";
import { Session } from "node:inspector/promises";
import { expect, test } from "vitest";
import { createApp, defineTask } from "../../src/index.ts";

const ARCHITECTURE = new URL("../../docs/contributing/architecture.md", import.meta.url);

test("architecture: one task passes the files of the walk, and they are at most 25", async () => {
  const [, walk = ""] = (await readFile(ARCHITECTURE, "utf8")).split(
    "## One task through the files",
  );
  const rows = walk.matchAll(/^\| (\d+) \| `([^`]+)` \|/gm);
  const named = Array.from(rows, ([, number, file]) => `${number} ${file}`);
  expect(named.length).toBeLessThanOrEqual(25);
  expect(named.length).toBeGreaterThan(20);

  const double = defineTask({ name: "double", run: (n: number) => 2 * n });
  await using app = await createApp({ store: "memory:", tasks: [double], logger: false });
  await app.createWorker().start();
  // That worker would take a new task of its own app in the commit that creates it.
  const { store } = app;
  await using _producer = await createApp({ store, tasks: [double], logger: false });
  const session = new Session();
  session.connect();
  await session.post("Profiler.enable");
  await session.post("Profiler.startPreciseCoverage", { callCount: true, detailed: false });
  expect(await (await double.delay(2)).result()).toBe(4);
  const { result } = await session.post("Profiler.takePreciseCoverage");
  session.disconnect();
  const ran = result
    .filter(({ functions }) => functions.some(({ ranges }) => (ranges[0]?.count ?? 0) > 0))
    .map(({ url }) => url);
  // The tests run what the sources were compiled to.
  const passed = named.filter((each) => {
    const file = each.split(" ")[1]?.replace(/ts$/, "js");
    return ran.some((url) => url.endsWith(`/${file}`));
  });
  expect(passed).toEqual(named);
});
