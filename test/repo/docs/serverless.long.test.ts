import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { readPages } from "./pages.ts";
import { writeProject } from "./project.ts";
import { SESSION_MS_MAX, start } from "./terminal.ts";

// `docs.long.test.ts` compiles the programs of this page.
const PAGE = "docs/operating/deployment.md";

/** Calls the function, and ends its process right after the last response, as a platform may. */
async function invoke(folder: string, store: string, times: number): Promise<string[]> {
  const platform = `import { handler } from "./function.ts";
    for (let call = 0; call < ${times}; call += 1) {
      const { statusCode, body } = await handler({ upload: "u7", file: "cat.jpg" });
      console.log("response", statusCode, body);
    }
    process.exit();`;
  await writeFile(join(folder, "platform.ts"), platform);
  const { lines, ended } = start(["node", "platform.ts"], folder, { ETASK_STORE: store });
  const output: string[] = [];
  for await (const line of lines) output.push(line);
  expect(await ended, output.join("\n")).toBe(0);
  return output.filter((line) => line.startsWith("response"));
}

const pageProject = () => writeProject(readPages().filter(({ path }) => path === PAGE));

test(
  "serverless: a repeated request stores one task, which the worker runs later",
  async () => {
    await using project = await pageProject();
    const folder = join(project.folder, PAGE);
    const store = `embedded:${join(folder, "store")}`;
    const accepted = 'response 202 {"id":"photo/u7"}';
    expect(await invoke(folder, store, 2)).toEqual([accepted, accepted]);

    await using app = await createApp({ store, logger: false });
    expect((await app.tasks.list()).items).toMatchObject([{ state: "pending" }]);
    const worker = start(["etask", "worker", "--app", "worker.ts"], folder, { ETASK_STORE: store });
    try {
      expect(await app.tasks.handle("photo/u7").result()).toBe("small-cat.jpg");
    } finally {
      worker.child.kill();
      await worker.ended;
    }
  },
  SESSION_MS_MAX,
);

test(
  "serverless: a cold function answers 503 within its timeout if the database is silent",
  async () => {
    const silent = createServer((socket) => {
      socket.on("error", () => {}).resume();
    }).listen(0, "127.0.0.1");
    onTestFinished(() => void silent.close());
    await once(silent, "listening");
    const { port } = silent.address() as AddressInfo;
    // Without the function's timeout, etask would wait for the database longer than the test lasts.
    const store = `postgres://shop@127.0.0.1:${port}/shop?connect_timeout=600`;
    await using project = await pageProject();
    expect(await invoke(join(project.folder, PAGE), store, 1)).toEqual(["response 503 Try again."]);
  },
  SESSION_MS_MAX,
);
