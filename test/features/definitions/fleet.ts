/** Processes with several versions of one app's code, in virtual time. */
import type { App } from "../../../src/app/app.ts";
import { checkDefinitions } from "../../../src/diagnosis/definitions.ts";
import * as current from "../../../src/index.ts";
import { readPublished } from "../../../src/task/enqueue/published-definition.ts";
import { createScheduleWorld, type ScheduleWorld } from "../../support/schedules.ts";
import { TroubledStore } from "../../support/troubled-store.ts";

/** What a process does after it has opened the app. */
export type Role = "producer" | "worker" | "beat";

/** A release of etask. */
export type Release = typeof current;

/** An open app. */
export interface Process {
  readonly app: App;
  readonly store: TroubledStore;
  /** Its warnings, and the lines that end them. */
  readonly log: readonly string[];
  stop(): Promise<void>;
}

interface StartOptions {
  readonly version?: number;
  readonly release?: Release;
}

/** Code number `code` has this interval and this limit. The task of code 0 has the defaults. */
export const everyOf = (code: number): number => (code + 1) * 10_000;
export const countOf = (code: number): number => code + 1;
const priorityOf = (code: number): number => 5 - code;

/** A store with a ticker, and a tool that declares nothing. */
export interface Fleet extends ScheduleWorld {
  start(role: Role, code: number, options?: StartOptions): Promise<Process>;
  minute(): Promise<void>;
  /** The code of the stored schedule and task type, and the limit's number. */
  stored(): Promise<{ schedule: number; count: number; type: number }>;
  /** The warnings of `doctor` about definitions. */
  findings(): Promise<string[]>;
}

/** Creates a {@link Fleet}. A logger hears all apps of this process, from its own opening on. */
export async function createFleet(): Promise<Fleet> {
  const bundle = await createScheduleWorld();
  const { world, app: tool } = bundle;
  const { clock, random } = world;
  const processes: Process[] = [];
  bundle.tick();
  const start: Fleet["start"] = async (role, code, { version = 0, release = current } = {}) => {
    const limit = { running: countOf(code) };
    const task = release.defineTask({ name: "bill", limit, priority: priorityOf(code), run() {} });
    const runs = { task: "tick", queue: "ticks", overlap: "allow", every: everyOf(code) } as const;
    const schedules = [release.defineSchedule({ name: "nightly", version, ...runs })];
    const log: string[] = [];
    const note = (line: string) => void (/the code/.test(line) && log.push(line));
    const store = new TroubledStore(world.storage.open());
    const options = { name: "shop", store, tasks: [task], schedules, clock, random };
    const logger = { warn: note, info: note };
    const app = await world.drive(release.createApp({ ...options, beat: false, logger }));
    if (role === "worker") await world.drive(app.createWorker().start());
    if (role === "beat") app.createBeat().start();
    await clock.settle();
    const started = { app, store, log, stop: () => world.drive(app.close()) };
    processes.push(started);
    return started;
  };
  return {
    ...bundle,
    start,
    minute: () => clock.advance(60_000),
    stored: async () => ({
      schedule: Number((await tool.schedules.get("nightly"))?.every) / 10_000 - 1,
      count: (await tool.limits.get("bill")).count,
      type: 5 - ((await readPublished(world.store, "bill"))?.priority ?? 5),
    }),
    findings: async () => {
      const findings = await checkDefinitions(world.store);
      return findings.filter(({ level }) => level !== "ok").map(({ message }) => message);
    },
    [Symbol.asyncDispose]: async () => {
      for (const each of processes) await each.stop();
      await bundle[Symbol.asyncDispose]();
    },
  };
}
