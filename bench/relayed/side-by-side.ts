import { Refusal, say } from "../../scripts/setup.mjs";
import { versionsOf } from "../peers/compare.ts";
import type { Contender } from "../peers/contender.ts";
import { describeMachine } from "../peers/machine.ts";
import { setupOf } from "../peers/report/markdown.ts";

/**
 * Prints the setup, and measures all systems at once. An interrupt or a failure aborts the signal,
 * and this throws only after each has stopped its servers.
 */
export async function measureSideBySide<System extends Contender, Result>(
  systems: readonly System[],
  measure: (system: System, signal: AbortSignal) => Promise<Result>,
): Promise<Result[]> {
  for (const system of systems) {
    const missing = await system.missing();
    if (missing) throw new Refusal(missing);
  }
  const setup = { machine: await describeMachine(), versions: await versionsOf(systems) };
  say(setupOf(setup).join("\n"));

  const ended = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.on(signal, () => ended.abort(new Refusal("The run was interrupted.")));
  }
  const runs = systems.map((system) => measure(system, ended.signal));
  await Promise.all(runs.map((run) => run.catch((error: unknown) => ended.abort(error))));
  ended.signal.throwIfAborted();
  return Promise.all(runs);
}
