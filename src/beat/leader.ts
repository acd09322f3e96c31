/**
 * Lists the background loops that a Beat runs while it is the elected leader, and runs them side by
 * side. Each loop is described in its own file. `runLoop` restarts one that throws, without
 * affecting the others.
 */

import { runLoop } from "../base/async/loop.ts";
import { runAwayAgents } from "./away-agents.ts";
import { runCallers } from "./callers.ts";
import { runCleaner } from "./cleaner.ts";
import { runCompactor } from "./compactor.ts";
import { runDamageScan } from "./damage-scan.ts";
import { runDeadlines } from "./deadlines.ts";
import { createHandoverReader } from "./handover.ts";
import { runHeartbeat } from "./heartbeat.ts";
import { runKeeper } from "./keeper.ts";
import type { Leadership } from "./leadership.ts";
import { runLeftovers } from "./leftovers.ts";
import { runLostCalls } from "./lost-calls.ts";
import { runLostWorkers } from "./lost-workers.ts";
import { runPermitSweeper } from "./permit-sweeper.ts";
import { runPromoter } from "./promoter.ts";
import { runRefusedDeposits } from "./refused-deposits.ts";
import { runRescueAudit } from "./rescue-audit.ts";
import { runSpaceWatch } from "./space.ts";
import { runStatistician } from "./statistician.ts";
import { runSweeper, runWorkflowSweeper } from "./sweeper.ts";
import { runTicker } from "./ticker.ts";

/** Loops of a leading Beat, by name. */
export type Loops = Readonly<
  Record<string, (beat: Leadership, signal: AbortSignal) => Promise<void>>
>;

// Re-exported for the app, which runs the ticker (the loop that fires schedules) on another store.
// It gets it from this lazily loaded module, so that a process that only enqueues never loads it.
export { runTicker };

/** The loops of the leading Beat. */
export const LOOPS: Loops = {
  promoter: runPromoter,
  deadlines: runDeadlines,
  leftovers: runLeftovers,
  callers: runCallers,
  "away agents": runAwayAgents,
  "lost calls": runLostCalls,
  "lost workers": runLostWorkers,
  "refused deposits": runRefusedDeposits,
  ticker: runTicker,
  "rescue audit": runRescueAudit,
  "damage scan": runDamageScan,
  sweeper: runSweeper,
  "workflow sweeper": runWorkflowSweeper,
  "permit sweeper": runPermitSweeper,
  cleaner: runCleaner,
  keeper: runKeeper,
  statistician: runStatistician,
  compactor: runCompactor,
  space: runSpaceWatch,
  heartbeat: runHeartbeat,
};

/** Runs all loops of a leading Beat until `signal` aborts. */
export async function runLeader(
  beat: Leadership,
  signal: AbortSignal,
  all: Loops = LOOPS,
): Promise<void> {
  const leadership = { ...beat, handover: createHandoverReader(beat.store, beat.clock) };
  const loops = Object.entries(all).map(([name, run]) =>
    runLoop(name, beat, signal, (ends) => run(leadership, ends)),
  );
  await Promise.all(loops);
}
