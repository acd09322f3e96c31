/** Waits for hooks and for replaced tasks during a deploy from the previous release. */
import { beforeAll, expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { HANG_MS } from "../../support/hang.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { loadRelease } from "./load-release.ts";

type Release = "old" | "new";

const WAIT_MS = 9_300;

beforeAll(() => buildRelease(PREVIOUS_RELEASE).then(() => {}), 2 * HANG_MS);

/** A task whose second run has to wait, and the times of what happens. */
async function play(way: "hook" | "replace", mix: readonly [Release, Release, Release | "no"]) {
  const old = await loadRelease(PREVIOUS_RELEASE);
  const { clock, random, storage, drive } = createWorld();
  await useThirdLayout(storage.open());
  const times: { ended?: number; second?: number } = {};
  const slow = async () => {
    await new Promise<void>((resolve) => clock.after(WAIT_MS, resolve));
    times.ended = clock.now();
  };
  const open = async (release: Release) => {
    const { again, createApp, defineTask } = release === "old" ? old : current;
    const run = () => (way === "hook" ? Promise.reject(new Error("No.")) : slow());
    const child = defineTask({ name: "child", run, onFailed: slow });
    const sync = defineTask({
      name: "sync",
      limit: { starts: "4/1h" },
      ...(way === "replace" && { unique: { key: "shop", replace: true } }),
      run: async (version: number, ctx) => {
        if (version === 1) return ctx.run(child, undefined).catch(() => again(2));
        times.second = clock.now();
      },
    });
    const options = { clock, random, tasks: [child, sync], beat: false, logger: false } as const;
    return { sync, app: await drive(createApp({ store: storage.open(), ...options })) };
  };
  const [caller, worker] = [await open(mix[0]), await open(mix[1])];
  const beat = mix[2] === "no" ? undefined : await open(mix[2]);
  beat?.app.createBeat().start();
  await drive(worker.app.createWorker({ awake: 0, drain: 0 }).start());
  await drive(caller.sync.delay(1));
  await clock.advance("1s");
  if (way === "replace") await drive(caller.sync.delay(2));
  await clock.advance("20s");
  await drive(Promise.all([caller, worker, beat].map((each) => each?.app.close())));
  return (times.second ?? Number.NaN) - (times.ended ?? Number.NaN);
}

const MIXES = [
  { caller: "new", worker: "new", beat: "new", withinMs: 50 },
  { caller: "new", worker: "new", beat: "no", withinMs: 300 },
  { caller: "new", worker: "new", beat: "old", withinMs: 50 },
  { caller: "new", worker: "old", beat: "new", withinMs: 50 },
  { caller: "new", worker: "old", beat: "old", withinMs: 50 },
  { caller: "old", worker: "new", beat: "new", withinMs: 50 },
] as const;

test.for(MIXES.flatMap((mix) => (["hook", "replace"] as const).map((way) => ({ way, ...mix }))))(
  "the wait ($way) ends in time: $caller caller, $worker worker, $beat Beat",
  async ({ way, caller, worker, beat, withinMs }) => {
    const lateMs = await play(way, [caller, worker, beat]);
    expect(lateMs).toBeGreaterThanOrEqual(0);
    expect(lateMs).toBeLessThan(withinMs);
  },
);
