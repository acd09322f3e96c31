import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { ROOT } from "../../repo/tidy/files.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { openFolder } from "../../support/program.ts";
import { openPage, startBrowser } from "./support.ts";

failOnMistakes();

const EXAMPLE = join(ROOT, "examples/multi-tenant");
const WAITING = "ingest: Waiting for a response, 44 % Cancel";
const poll = <T>(read: () => T) => expect.poll(read);

/** Starts the example's server on a new store. */
async function serveExample() {
  const folder = await openFolder();
  const [store, key] = [`embedded:${folder.path}`, randomBytes(32).toString("base64")];
  const options = {
    cwd: EXAMPLE,
    env: { ...process.env, ETASK_STORE: store, ETASK_KEY: key, PORT: "0", FORCE_COLOR: "0" },
  };
  const server = spawn(process.execPath, ["server.ts"], options);
  const closed = once(server, "close");
  const output: string[] = [];
  for (const each of [server.stdout, server.stderr]) each.on("data", (text) => output.push(text));
  return {
    store,
    output: () => output.join(""),
    bytes: () => readFile(join(folder.path, "etask.mdb")),
    run: async (file: string) =>
      (await promisify(execFile)(process.execPath, [file], options)).stdout,
    async [Symbol.asyncDispose]() {
      server.kill("SIGKILL");
      await closed;
      await folder[Symbol.asyncDispose]();
    },
  };
}

test("the multi-tenant example goes as examples/README.md says", async () => {
  await using example = await serveExample();
  await using browser = await startBrowser();
  await poll(example.output).toMatch(/port: \d+ /);
  await using opened = await openPage(
    browser,
    `http://127.0.0.1:${/port: (\d+)/.exec(example.output())?.[1]}/`,
  );
  const { page, faults } = opened;
  const rows = () => page.getByRole("listitem").allInnerTexts();
  const queued = "ingest: Waiting to start, 0 % Cancel";
  for (const expected of [[WAITING], [WAITING, WAITING], [queued, WAITING, WAITING]]) {
    await page.getByRole("button", { name: "Ingest a file" }).click();
    await poll(rows).toEqual(expected);
  }

  // Another tenant is neither held up nor shown.
  expect(await example.run("find.ts")).toBe("ingest tenant:globex order:A-19\n");
  await using keyless = await createApp({ store: example.store, logger: false });
  const others = async () => (await keyless.tasks.list({ tag: "tenant:globex" })).items;
  await poll(others).toMatchObject([{ asleep: true }]);
  await page.reload();
  await poll(rows).toEqual([queued, WAITING, WAITING]);

  await page.getByRole("button", { name: "Cancel" }).last().dispatchEvent("click");
  await poll(rows).toEqual([WAITING, WAITING, expect.stringContaining("ingest: Cancelled")]);

  const bytes = await example.bytes();
  const texts = ["tenant:acme", "contract.pdf", "payroll.pdf"];
  expect(texts.filter((text) => bytes.includes(text))).toEqual(["tenant:acme"]);

  expect(await example.run("erase.ts")).toBe("erased\n");
  await poll(rows).toEqual([]);
  await poll(() => example.output().match(/deleted .*/g)).toEqual(
    Array(3).fill("deleted contract.pdf"),
  );
  expect(await others()).toMatchObject([{ asleep: true }]);
  expect(faults).toEqual([]);
});
