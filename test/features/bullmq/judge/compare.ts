import { randomUUID } from "node:crypto";
import { expect } from "vitest";
import * as library from "../../../../src/bullmq/index.ts";
import { createApp } from "../../../../src/index.ts";
import { Player } from "./player.ts";
import { programOf } from "./programs.ts";
import type { RealBullMq } from "./real-bullmq.ts";

const FIRST = Number(process.env.ETASK_SEED ?? 1);

/** The seeds of a test. `ETASK_SEED=7` starts at another one. */
export function seeds(count: number): number[] {
  return Array.from({ length: count }, (_, index) => FIRST + index);
}

/** Runs a program on BullMQ and on a store of ours, and fails at the first difference. */
export async function compare(seed: number, bullMq: RealBullMq, store: string): Promise<void> {
  const { steps, ...kind } = programOf(seed, bullMq.version);
  // Difference: on etcd, each job needs these options.
  const defaults = store.startsWith("etcd") ? { removeOnComplete: 500, removeOnFail: 500 } : {};
  const setup = { name: randomUUID(), version: bullMq.version, ...kind, defaults };
  await using app = await createApp({ store, logger: false });
  await using theirs = new Player(bullMq, setup);
  await using ours = new Player({ library, options: { app } }, setup);
  for (const [index, step] of steps.entries()) {
    const [expected, seen] = await Promise.all([theirs.play(step), ours.play(step)]);
    expect(seen, `seed ${seed}, step ${index}: ${JSON.stringify(step)}`).toEqual(expected);
  }
}
