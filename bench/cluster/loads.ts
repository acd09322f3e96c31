import { createSeededRandom } from "../../src/testing/seeded-random.ts";

/** What producers send, and how workers are set up for it. */
export interface Load {
  readonly name: "plain" | "awaited" | "limited" | "busy" | "idle";
  readonly title: string;
  readonly producers: number;
  /** The slots of each worker. */
  readonly concurrency: number;
  /** How long handlers take; each duration is equally frequent. */
  readonly durationsMs: readonly number[];
  /** How long it runs before it is measured. */
  readonly warmUpSeconds: number;
  /** The share of all slots that it uses. Without it, the rate is that of `--rate`. */
  readonly utilization?: number;
  /** The most tasks of one customer that may run at once. */
  readonly runningMax?: number;
}

/** Short tasks that nobody awaits. */
export const PLAIN: Load = {
  name: "plain",
  title: "Plain tasks",
  producers: 1,
  concurrency: 10,
  durationsMs: [50],
  warmUpSeconds: 2,
};

/** All loads, in the order of their tables. */
export const LOADS: readonly Load[] = [
  PLAIN,
  { ...PLAIN, name: "awaited", title: "Tasks that four producers await", producers: 4 },
  { ...PLAIN, name: "limited", title: "Tasks under a `running` limit", runningMax: 3 },
  {
    name: "busy",
    title: "Workers at 70 % of their slots",
    producers: 1,
    concurrency: 3,
    durationsMs: [200, 500, 1_300, 2_000, 6_000],
    warmUpSeconds: 6,
    utilization: 0.7,
  },
  { ...PLAIN, name: "idle", title: "Idle workers", producers: 0, warmUpSeconds: 6, utilization: 0 },
];

/** The tasks a second that give a load its utilization, if it has one. */
export function rateOf(
  { utilization, concurrency, durationsMs }: Load,
  workers: number,
): number | undefined {
  if (utilization === undefined) return undefined;
  const meanMs = durationsMs.reduce((sum, ms) => sum + ms, 0) / durationsMs.length;
  return (utilization * workers * concurrency * 1_000) / meanMs;
}

/** When a task is enqueued, and how long its handler takes. */
export interface Arrival {
  readonly atMs: number;
  readonly lastsMs: number;
}

/** Arrivals at random moments, in order. The same arguments give the same arrivals. */
export function arrivalsOf(
  { durationsMs }: Load,
  rate: number,
  seconds: number,
  seed = 1,
): readonly Arrival[] {
  const random = createSeededRandom(seed);
  const arrivals = Array.from({ length: Math.round(rate * seconds) }, (_, index) => ({
    atMs: random.next() * seconds * 1_000,
    lastsMs: durationsMs[index % durationsMs.length] ?? 0,
  }));
  return arrivals.sort((a, b) => a.atMs - b.atMs);
}
