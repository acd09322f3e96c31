/** Runs the built package on Node for Windows. Wine cannot run the embedded store, nor esbuild. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { open, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findWindowsNode } from "../../../scripts/wine.mjs";
import { startEtcd } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFolder } from "../../support/program.ts";

/** Wine shows the root of this system as drive Z. */
const CHECKS = `Z:${join(import.meta.dirname, "on-windows.mjs")}`;

test("Windows: isolation, --watch and command tasks behave as documented, under Wine", {
  timeout: 3 * HANG_MS,
}, async () => {
  const node = await findWindowsNode();
  await using etcd = await startEtcd();
  await using folder = await openFolder();
  // Wine starts only an older Node, which etask would refuse.
  const preload = join(folder.path, "version.cjs");
  await writeFile(preload, 'Object.defineProperty(process.versions, "node", { value: "26.0.0" });');
  const env = {
    ...process.env,
    ETASK_STORE: etcd.url,
    NODE_OPTIONS: `--require Z:${preload}`,
    WINEPREFIX: join(folder.path, "wine"),
    WINEDEBUG: "-all",
    // Otherwise Wine offers to download .NET and a browser, and adds entries to the user's menus.
    WINEDLLOVERRIDES: "mscoree,mshtml,winemenubuilder.exe=",
  };
  // Under Wine, Node can write to a file, but not to a pipe of Linux.
  const logPath = join(folder.path, "log");
  await using log = await open(logPath, "a");
  const wine = async (...args: string[]) => {
    const options = { cwd: folder.path, env, timeout: HANG_MS };
    const child = spawn("wine", args, { ...options, stdio: ["ignore", log.fd, log.fd] });
    const [code] = await once(child, "exit");
    expect(code, await readFile(logPath, "utf8")).toBe(0);
  };
  try {
    await wine("winecfg", "-v", "win10");
    await wine(node, CHECKS);
  } finally {
    // Ends the processes of this WINEPREFIX only, and waits for them.
    for (const flag of ["-k", "-w"]) spawnSync("wineserver", [flag], { env, timeout: HANG_MS });
  }
  expect(await readFile(logPath, "utf8")).toContain("all checks passed on win32");
});
