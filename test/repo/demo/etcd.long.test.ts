import { readdir, readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { createApp } from "../../../src/app/app.ts";
import { openFolder, Program } from "../../support/program.ts";

const PROGRAM = ["scripts/etcd.mjs"];

test.each(["3.4", "3.5"])(
  "npm run etcd %s: it says how to use it, serves, and goes without a trace",
  async (line) => {
    await using folder = await openFolder();
    await using etcd = new Program([...PROGRAM, line], { TMPDIR: folder.path });
    const [, log = ""] = await etcd.line(/^Its log is (\S+)\. /);
    const [, url = ""] = await etcd.line(/^etcd 3\.\S+ runs\. .+: export ETASK_STORE=(\S+)$/);
    {
      await using app = await createApp({ store: url, logger: false });
      expect((await app.backend.list()).tasks).toEqual([]);
    }
    expect(await readFile(log, "utf8")).toContain("ready to serve client requests");
    etcd.signal("SIGINT");
    expect(await etcd.ended, etcd.text).toBe(0);
    expect(etcd.lines).toHaveLength(2);
    expect(await readdir(folder.path)).toEqual([]);
  },
);

test("npm run etcd: when it cannot start it says why, keeps the log, and fails", async () => {
  await using folder = await openFolder();
  // etcd reads flags from its environment, and refuses such a pair.
  const env = { TMPDIR: folder.path, ETCD_HEARTBEAT_INTERVAL: "5000" };
  await using etcd = new Program(PROGRAM, env);
  expect(await etcd.ended, etcd.text).toBe(1);
  const [, log = ""] = await etcd.line(
    /^etcd 3\.5\S+ could not start\. Its log, (\S+), closes with:$/,
  );
  expect(etcd.text).toContain("--election-timeout[1000ms] should be at least as 5 times");
  expect(etcd.text).not.toMatch(/^\s+at /m);
  expect((await readFile(log, "utf8")).trim().split("\n")).toContain(etcd.lines.at(-1));
});

test("npm run etcd: an unknown release line is refused in one line", async () => {
  await using etcd = new Program([...PROGRAM, "4"]);
  expect(await etcd.ended).toBe(1);
  expect(etcd.lines).toEqual(["No etcd line 4: ask for 3.4, 3.5 or next."]);
});

test("npm run etcd: on a port of one's own, and a clear word when that is taken", async () => {
  const port = await freePort();
  await using etcd = new Program([...PROGRAM, "--port", String(port)]);
  await etcd.line(new RegExp(`ETASK_STORE=etcd://127.0.0.1:${port}$`));
  await using second = new Program([...PROGRAM, "--port", String(port)]);
  expect(await second.ended).toBe(1);
  expect(second.lines).toEqual([`Port ${port} is taken.`]);
  await using typo = new Program([...PROGRAM, "--prot", "1"]);
  expect(await typo.ended).toBe(1);
  expect(typo.lines).toEqual(["Usage: npm run etcd [3.4|3.5|next] -- [--port NUMBER]"]);
  etcd.signal("SIGINT");
  expect(await etcd.ended).toBe(0);
});
