/**
 * The health check of the Beat. It reports when there is no leader, or when the leader's heartbeat
 * is too old or lies in the future. It also reports a Beat that has found its own clock to be
 * suspect, and has recorded that under `DOUBT_KEY`.
 */

import { fieldsIn } from "../base/values/json.ts";
import { HEARTBEAT_MS } from "../beat/heartbeat.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { beatName, DOUBT_NOTE, doubtText } from "../broker/why/why-no-beat.ts";
import type { Entry, Store } from "../store/store.ts";
import { DOUBT_KEY } from "../task/keys/diagnosis-keys.ts";
import { PREFIX } from "../task/keys/families.ts";
import { heartbeatKey, LEADER_KEY } from "../task/keys/keyspace.ts";
import { EFFECTS_OF_NO_BEAT } from "./causes.ts";
import { seconds } from "./clocks.ts";
import { advise, type Finding, INTERNAL, ok, warning } from "./finding.ts";

/** How late a heartbeat may be, to allow for a busy store or a short pause of the leader. */
const LATE_MS_MAX = 10_000;

const CODES: readonly Finding["code"][] = ["beat-missing", "beat-silent", "beat-clock"];

/** Summarizes the Beat's problems as a string, so that a caller can detect a change. */
export function beatStateIn(findings: readonly Finding[]): string {
  return findings.flatMap(({ code }) => (CODES.includes(code) ? [code] : [])).join();
}

/**
 * Checks that a Beat leads and is alive, and reports one that does not trust its clock. `now` is a
 * function so that the time is taken after the heartbeat has been read.
 */
export async function checkBeat(store: Store, now: () => number): Promise<readonly Finding[]> {
  const leader = await store.get(LEADER_KEY);
  const heartbeat = fieldsIn((await store.get(heartbeatKey(PREFIX.task)))?.value);
  // Ignore a heartbeat that an earlier leader wrote.
  const writtenAt = heartbeat.leader === fieldsIn(leader?.value).id ? heartbeat.at : undefined;
  const leadership = leaderFinding(leader, typeof writtenAt === "number" ? now() - writtenAt : 0);
  const doubt = await store.get(DOUBT_KEY);
  if (!doubt) return [leadership];
  const effects = leader ? [] : ["Delayed tasks, schedules and retries wait meanwhile"];
  const statement = { headline: doubtText(doubt), details: [...effects, DOUBT_NOTE] };
  const finding = warning("beat-clock", statement, OPERATING_STEPS.syncClocks());
  const badClock = { ...finding, key: "doubted Beat" };
  if (leader) return [leadership, badClock];
  // The suspect clock is why nobody leads, so it is reported in place of the missing Beat.
  return [{ ...badClock, [INTERNAL]: { explains: EFFECTS_OF_NO_BEAT } }];
}

/** An old heartbeat means that the leader is stuck, or that its clock is behind. */
function leaderFinding(leader: Entry | undefined, ageMs: number): Finding {
  if (!leader) {
    return warning(
      "beat-missing",
      "no Beat is running: delayed tasks, schedules and retries will not start",
      advise(OPERATING_STEPS.startBeat(), "etask beat"),
    );
  }
  const who = beatName(leader);
  if (ageMs < -1_000) {
    return warning(
      "beat-clock",
      `${who} is the leader, but its clock is ahead of this machine's by at least ${seconds(-ageMs)}`,
      OPERATING_STEPS.syncClocks(),
    );
  }
  if (ageMs > HEARTBEAT_MS + LATE_MS_MAX) {
    const silent = warning(
      "beat-silent",
      `${who} is the leader, but its last heartbeat is ${seconds(ageMs)} old by this machine's clock`,
      OPERATING_STEPS.restartBeat(),
    );
    const headlineIfNoWrites = `${who} is the leader, but cannot write its heartbeat`;
    return { ...silent, [INTERNAL]: { headlineIfNoWrites } };
  }
  return ok("beat", `${who} is the leader`);
}
