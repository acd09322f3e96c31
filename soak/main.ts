/**
 * `npm run soak [-- --duration 30m --store etcd|postgres|embedded|URL
 * --leak heap|handles|streams]`: runs processes under a low, steady load, and ends with code 1 if
 * any of their resources, or of the store's, grows without end. Ctrl-C ends it early, with a
 * verdict on the data so far.
 */
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemClock } from "../src/base/time/clock.ts";
import { readOptions } from "../test/support/program-options.ts";
import { LEAK_NAMES } from "./load/leak.ts";
import { isSound, verdictText } from "./report.ts";
import { runSoak } from "./run.ts";
import { openTarget } from "./target.ts";

const { values, number, oneOf, duration } = readOptions(import.meta.url, {
  duration: { type: "string", default: "30m" },
  store: { type: "string", default: "etcd" },
  seed: { type: "string", default: String(1 + (systemClock.now() % 1_000_000)) },
  leak: { type: "string" },
});
const { leak } = values;
if (leak !== undefined) oneOf("leak", LEAK_NAMES);
const forMs = duration("duration", 10_000, 30 * 86_400_000);
const seed = number("seed", 0, 2 ** 32);
const stop = new AbortController();
process.once("SIGINT", () => stop.abort());
const directory = await mkdtemp(join(tmpdir(), "etask-soak-"));
const target = await openTarget(values.store);
console.log(`soak on ${target.title} for ${values.duration}; samples go to ${directory}`);
let sound = false;
try {
  const verdict = await runSoak({
    ...{ url: target.url, store: target.store, beat: target.beat, directory, durationMs: forMs },
    ...{ seed, signal: stop.signal },
    ...(leak === undefined ? {} : { leak }),
  });
  console.log(verdictText(verdict));
  sound = isSound(verdict);
} finally {
  await target[Symbol.asyncDispose]();
}
process.exit(sound ? 0 : 1);
