/** HTTP tasks, alerts and request bodies on Bun, which has an undici of its own. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { beforeAll, expect, test } from "vitest";
import { findNode } from "../../../scripts/node.mjs";
import { ROOT, runIn } from "../../repo/package/installed.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFolder } from "../../support/program.ts";
import { HttpServer, json } from "./http-server.ts";

const FILES = [
  ...readdirSync(join(ROOT, "test/features/http"))
    .filter((name) => /(?<!\.long)\.test\.ts$/.test(name))
    .map((name) => `test/features/http/${name}`),
  "test/features/alerts/webhook.test.ts",
  "test/features/dashboard/request-body.test.ts",
  "test/features/dashboard/unread-body.test.ts",
];

/** Uses the built package, and then a client that was given Bun's own undici. */
const PROGRAM = `
  import * as undici from "undici";
  import { createApp } from "./dist/index.js";
  import { httpTask } from "./dist/tasks/http/index.js";
  import { createAddressGuard } from "./.cache/modules/kinds/http/address-guard.js";
  import { HttpClient } from "./.cache/modules/kinds/http/http-client.js";

  const url = new URL(process.argv.at(-1));
  const task = httpTask({ name: "hook", url: () => url.href });
  const app = await createApp({ store: "memory:", tasks: [task], logger: false });
  await app.createWorker().start();
  console.log(await (await task.delay(1)).result().catch((error) => error.message));
  await app.close();

  const client = new HttpClient({ undici, guard: createAddressGuard([]), responseBytesMax: 100 });
  const sent = client.send({ method: "GET", url }, new AbortController().signal);
  console.log(await sent.catch((error) => error.message));
`;

let bun: string;

beforeAll(async () => {
  bun = join(await findNode("1.5", "bun"), "bun");
}, 2 * HANG_MS);

test("on Bun, the guard refuses a private host, and Bun's own undici sends nothing", async () => {
  await using server = await HttpServer.open((_request, response) => json(response, "inside"));
  const { stdout, stderr } = await runIn(ROOT, bun, ["-e", PROGRAM, server.url("/", "localhost")]);
  expect(stdout.trim().split("\n"), stderr).toEqual([
    expect.stringContaining("not a public address"),
    expect.stringContaining("is not in effect"),
  ]);
  expect(server.connections).toBe(0);
});

test("the tests of HTTP tasks and alerts pass on Bun", { timeout: 3 * HANG_MS }, async () => {
  await using folder = await openFolder();
  const output = join(folder.path, "report.json");
  const options = ["--maxWorkers=1", "--reporter=json", `--outputFile=${output}`];
  const args = ["node_modules/vitest/vitest.mjs", "run", ...options, ...FILES];
  const { code, stdout, stderr } = await runIn(ROOT, bun, args, 600_000);
  expect(existsSync(output), stdout + stderr).toBe(true);
  const files: { name: string; status: string; assertionResults: { status: string }[] }[] =
    JSON.parse(readFileSync(output, "utf8")).testResults;
  const tests = files.flatMap((file) => file.assertionResults);
  expect(tests.filter(({ status }) => status === "failed")).toEqual([]);
  expect(files.filter(({ status }) => status !== "passed")).toEqual([]);
  // A file with quick and long tests is reported twice.
  expect(new Set(files.map(({ name }) => relative(ROOT, name)))).toEqual(new Set(FILES));
  expect(code, stderr).toBe(0);
});
