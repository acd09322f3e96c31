import { ageText } from "../base/duration.ts";
import { type BeatProcess, type BeatView, viewBeat } from "../beat/beat-view.ts";
import type { Store } from "../index.ts";
import { type Finding, ok, warning } from "./finding.ts";

/** Checks that a Beat leads and is alive, and reports one that does not trust its clock. */
export async function checkBeat(store: Store, now: () => number): Promise<readonly Finding[]> {
  const view = await viewBeat(store, now);
  const { doubted } = view;
  if (!doubted) return [leaderFinding(view)];
  const doubt = warning(
    "beat",
    `the Beat on ${nameOf(doubted)} is not the leader: its clock seems to be ahead by ` +
      ageText(doubted.aheadMs),
    "Sync all hosts with NTP. If that clock is correct, the Beat can lead again within a minute.",
  );
  return [leaderFinding(view), doubt];
}

/** An old heartbeat may be that of a clock that is behind, or of a leader that is stuck. */
function leaderFinding({ leader, shownMs = 0, late }: BeatView): Finding {
  if (!leader) {
    return warning(
      "beat",
      "no Beat is running: delayed tasks, schedules and retries will not start",
      "Start a worker, or run: etask beat",
    );
  }
  const who = nameOf(leader);
  if (shownMs < -1_000) {
    return warning(
      "beat",
      `${who} is the leader, but its clock is ahead of this machine's by at least ${seconds(-shownMs)}`,
      "Sync all hosts with NTP: the leader's clock decides when delayed tasks start.",
    );
  }
  if (late) {
    return warning(
      "beat",
      `${who} is the leader, but its last heartbeat is ${seconds(shownMs)} old by this machine's clock`,
      "Its clock is behind, or the process is stuck. Compare the clocks, then restart it.",
    );
  }
  return ok("beat", `${who} is the leader`);
}

function nameOf({ host = "an unknown host", pid }: BeatProcess): string {
  return `${host} (process ${pid ?? "unknown"})`;
}

function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}
