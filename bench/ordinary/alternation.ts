import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { say } from "../../scripts/setup.mjs";
import { arrivalsOf, PLAIN } from "../cluster/loads.ts";
import type { Contender } from "../peers/contender.ts";
import { Deployment, type Slice } from "./deployment.ts";
import type { Load } from "./loads.ts";

const SLICE_SECONDS = 1;

/** Slices at the start of each rate that are not counted. */
const WARM_UP_SLICES = 1;

/** Tasks of one command of the warm-up. */
const WARM_CHUNK = 500;

/** What a run measures. */
export interface Plan {
  readonly contenders: readonly Contender[];
  readonly workers: number;
  readonly bytes: number;
  readonly slices: number;
  /** The tasks that each contender runs before it is measured. */
  readonly warm: number;
  readonly signal: AbortSignal;
}

/** The slices of a contender. Those of others with the same index had the same arrivals. */
export interface Series {
  readonly name: string;
  readonly title: string;
  readonly slices: readonly Slice[];
}

/** All contenders under one load at one rate. */
export interface Measured {
  readonly title: string;
  readonly series: readonly Series[];
}

/** Starts and warms up all contenders that suit the load, and measures each of its rates. */
export async function* measureLoad(
  plan: Plan,
  load: Load & { readonly rates: readonly number[] },
): AsyncGenerator<Measured> {
  const { workers, bytes } = plan;
  const contenders = plan.contenders.filter(load.suits);
  if (contenders.length === 0) return;
  const deployments: Deployment[] = [];
  try {
    say(`Starting and warming up for ${load.title}.\n`);
    for (const contender of contenders) {
      deployments.push(await Deployment.open(contender, { load, workers, bytes }));
    }
    for (const deployment of deployments) await deployment.work();
    await warmUp(deployments, Math.ceil(plan.warm / load.weight), plan.signal);
    for (const rate of load.rates) {
      const crew = workers === 1 ? "one worker" : `${workers} workers`;
      const title = `${rate} ${load.title} a second, ${crew}, inputs of ${bytes} bytes`;
      yield { title, series: await alternate(deployments, rate, plan) };
    }
  } finally {
    await Promise.all(deployments.map((deployment) => deployment[Symbol.asyncDispose]()));
  }
}

async function warmUp(deployments: readonly Deployment[], count: number, signal: AbortSignal) {
  for (let left = count; left > 0; left -= WARM_CHUNK) {
    signal.throwIfAborted();
    await Promise.all(deployments.map((each) => each.warmUp(Math.min(left, WARM_CHUNK))));
  }
  await Promise.all(deployments.map((each) => each.settle()));
  // No commit is to wait for what the start of the servers has left to be written.
  await promisify(execFile)("sync");
}

/** Gives each contender a slice in turn, A B C, C B A, …, so that a drift favours none. */
export async function alternate(
  deployments: readonly Pick<Deployment, "contender" | "slice">[],
  rate: number,
  { slices, signal }: Pick<Plan, "slices" | "signal">,
): Promise<readonly Series[]> {
  const contenders = deployments.map((deployment) => ({ deployment, measured: [] as Slice[] }));
  for (let round = 0; round < WARM_UP_SLICES + slices; round += 1) {
    const atMs = arrivalsOf(PLAIN, rate, SLICE_SECONDS, round + 1).map((each) => each.atMs);
    for (const { deployment, measured } of round % 2 === 0 ? contenders : contenders.toReversed()) {
      signal.throwIfAborted();
      measured.push(await deployment.slice(atMs));
    }
  }
  return contenders.map(({ deployment: { contender }, measured }) => ({
    name: contender.name,
    title: contender.title,
    slices: measured.slice(WARM_UP_SLICES),
  }));
}
