import type { Part } from "../../src/store/part.ts";
import type { PartResult } from "../../src/store/store.ts";
import type { Scheduler } from "../engine/scheduler.ts";
import { Network } from "../network/network.ts";

/** What the workers have sent to the store. */
export interface Costs {
  commits: number;
  lostTakes: number;
}

/** The name of the only process that is not a worker. It also runs the Beat. */
export const PRODUCER = "producer";

/** Creates a network without faults that answers in 1 to 5 ms, and adds to `costs`. */
export function createPromptNetwork(scheduler: Scheduler, seed: number, costs: Costs): Network {
  const network = new Network(scheduler, seed);
  network.latencyMs = { min: 0.5, max: 2.5 };
  network.onResults = ({ process, parts }, results) => {
    if (process.name.startsWith(PRODUCER)) return;
    costs.commits += 1;
    costs.lostTakes += parts.filter((part, index) => isLostTake(part, results[index])).length;
  };
  return network;
}

function isLostTake({ writes }: Part, result: PartResult | undefined): boolean {
  return !result?.applied && writes.some(({ op, key }) => op !== "put" && key.startsWith("ready/"));
}
