/** The model's maps: tasks in lanes, each with one input or a chunk of them. */

import type { Agenda } from "./agenda.ts";
import type { MapOptions, MapResults, Try } from "./api.ts";
import { Tries } from "./model-tries.ts";
import type { Job, Outcome } from "./model-work.ts";
import type { Step } from "./simulation.ts";

/** A map. The `results` of its fact hold what has succeeded before a manual retry, and grow. */
export function runMap(
  agenda: Agenda,
  job: Job,
  inputs: readonly unknown[],
  { open = Number.POSITIVE_INFINITY, chunk = 1, failures = "stop" }: MapOptions,
  { fact: { id, path, results, busy }, stop }: Step,
  end: (outcome: Outcome) => void,
): void {
  const indexes = [...inputs.keys()];
  const waiting = indexes
    .filter((index) => index % chunk === 0)
    .map((first) => indexes.slice(first, first + chunk).filter((index) => !results.has(index)))
    .filter((part) => part.length > 0);
  let failure: Outcome | undefined;
  const hasStopped = () => failure !== undefined && failures === "stop";
  /** Resolves to nothing if a failure has stopped the map before the task has started. */
  const run = (index: number, part: readonly number[]) =>
    new Promise<Outcome | undefined>((resolve) => {
      const task = `${path}.${`${Math.floor(index / chunk)}`.padStart(5, "0")}`;
      const site = {
        ...{ id, stop, busy, label: job.label(inputs[index]) },
        work: (one: Try) => job.work(inputs[index], one),
        stored: index === part.at(-1) ? (`ended ${task}` as const) : undefined,
        mayHold: () => index === part[0] && hasStopped(),
        onHold: () => resolve(undefined),
      };
      new Tries(agenda, site, {}, resolve);
    });
  const loop = async () => {
    while (waiting.length > 0 && !hasStopped()) {
      let failed: Outcome | undefined;
      const part = waiting.shift() ?? [];
      for (const index of part) {
        const outcome = await run(index, part);
        if (!outcome) return;
        if ("value" in outcome) results.set(index, outcome.value);
        else failed ??= outcome;
      }
      failure ??= failed;
    }
  };
  void Promise.all(Array.from({ length: Math.min(open, waiting.length) }, loop)).then(() => {
    const values = indexes.filter((index) => results.has(index)).map((index) => results.get(index));
    const failed = inputs.length - values.length;
    const value: MapResults = { count: inputs.length, failed, toArray: async () => values };
    end(failure && failures === "stop" ? failure : { value });
  });
}
