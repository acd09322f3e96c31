// Loaded before anything else by `--import`, this shows our code the platform of a Mac. Packages
// see the real one, by which they choose their native libraries. What Node itself reads in `/proc`
// on Linux, and knows on a Mac without it, is given back here.
import { existsSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { delimiter, isAbsolute, join } from "node:path";

/** The first line of the stack that is neither of this file nor of Node itself tells who asks. */
function isAskedByPackage() {
  const lines = new Error().stack?.split("\n").slice(3) ?? [];
  return lines.find((line) => !line.includes("node:"))?.includes("/node_modules/") === true;
}

Object.defineProperty(process, "platform", {
  get: () => (isAskedByPackage() ? "linux" : "darwin"),
  configurable: true,
  enumerable: true,
});

if (!existsSync("/proc/self")) {
  const folders = (process.env.PATH ?? "").split(delimiter);
  const locations = folders.map((folder) => join(folder, "node"));
  if (!isAbsolute(process.execPath)) process.execPath = locations.find(existsSync) ?? "node";
  const rss = () => process.resourceUsage().maxRSS * 1_024;
  const heap = { heapTotal: 0, heapUsed: 0, external: 0, arrayBuffers: 0 };
  process.memoryUsage = Object.assign(() => ({ rss: rss(), ...heap }), { rss });
  const times = { user: 0, nice: 0, sys: 0, idle: 1, irq: 0 };
  os.cpus = () =>
    Array.from({ length: os.availableParallelism() }, () => ({ model: "", speed: 0, times }));
  syncBuiltinESMExports();
}
