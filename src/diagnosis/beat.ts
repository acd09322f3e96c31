/**
 * The health check of the Beat, the elected process that starts delayed tasks, schedules and
 * retries. It reports when there is no leader, when the leader's heartbeat is too old or lies in
 * the future, and when a Beat has recorded that it doubts its own clock.
 *
 * A finding is one result of the health checks behind `etask doctor`, the dashboard and alerts.
 * Under `[FACTS]`, a finding has `traits` (strings that describe its tasks, such as `node n1`) and
 * `explains` (lists of traits). Another finding that has all traits of one such list is shown as a
 * consequence.
 */

import { fieldsIn } from "../base/values/json.ts";
import { HEARTBEAT_MS } from "../beat/heartbeat.ts";
import { BEAT_RESTART } from "../broker/why/rules.ts";
import { beatName, DOUBT_ADVICE, doubtText } from "../broker/why/why-no-beat.ts";
import type { Entry, Store } from "../store/store.ts";
import { DOUBT_KEY } from "../task/keys/diagnosis-keys.ts";
import { PREFIX } from "../task/keys/families.ts";
import { heartbeatKey, LEADER_KEY } from "../task/keys/keyspace.ts";
import { UNTIMED } from "./causes.ts";
import { seconds } from "./clocks.ts";
import { advise, FACTS, type Finding, ok, warning } from "./finding.ts";

/** How late a heartbeat may be seen: a busy store, a pause of the leader. */
const LATE_MS_MAX = 10_000;

const CODES: readonly Finding["code"][] = ["beat-missing", "beat-silent", "beat-clock"];

/** Summarizes the Beat's problems as a string, so that a caller can detect a change. */
export function beatStateIn(findings: readonly Finding[]): string {
  return findings.flatMap(({ code }) => (CODES.includes(code) ? [code] : [])).join();
}

/**
 * Checks that a Beat leads and is alive, and reports one that does not trust its clock. `now` is
 * asked after the reads.
 */
export async function checkBeat(store: Store, now: () => number): Promise<readonly Finding[]> {
  const leader = await store.get(LEADER_KEY);
  const { at, leader: of } = fieldsIn((await store.get(heartbeatKey(PREFIX.task)))?.value);
  // Ignore a heartbeat that an earlier leader wrote.
  const isFromLeader = typeof at === "number" && of === fieldsIn(leader?.value).id;
  const ofLeader = leaderFinding(leader, isFromLeader ? now() - at : 0);
  const doubted = await store.get(DOUBT_KEY);
  if (!doubted) return [ofLeader];
  const effect = leader ? "" : ". Delayed tasks, schedules and retries wait meanwhile";
  const doubt = warning("beat-clock", `${doubtText(doubted)}${effect}`, `${DOUBT_ADVICE}.`);
  const doubtFinding = { ...doubt, key: "doubted Beat" };
  return leader ? [ofLeader, doubtFinding] : [{ ...doubtFinding, [FACTS]: { explains: UNTIMED } }];
}

/** An old heartbeat means that the leader is stuck, or that its clock is behind. */
function leaderFinding(leader: Entry | undefined, ageMs: number): Finding {
  if (!leader) {
    return warning(
      "beat-missing",
      "no Beat is running: delayed tasks, schedules and retries will not start",
      advise(["Start a worker", ", or run:"], "etask beat"),
    );
  }
  const who = beatName(leader);
  if (ageMs < -1_000) {
    return warning(
      "beat-clock",
      `${who} is the leader, but its clock is ahead of this machine's by at least ${seconds(-ageMs)}`,
      "Sync all hosts with NTP: the leader's clock decides when delayed tasks start.",
    );
  }
  if (ageMs > HEARTBEAT_MS + LATE_MS_MAX) {
    const silent = warning(
      "beat-silent",
      `${who} is the leader, but its last heartbeat is ${seconds(ageMs)} old by this machine's clock`,
      `Its clock is behind, or the process is stuck. Compare the clocks, then ${BEAT_RESTART}.`,
    );
    return {
      ...silent,
      [FACTS]: { ifUnwritten: `${who} is the leader, but cannot write its heartbeat` },
    };
  }
  return ok("beat", `${who} is the leader`);
}
