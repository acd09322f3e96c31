import { byWhom } from "../../base/by-whom.ts";
import { ageText } from "../../base/duration.ts";
import type { Store } from "../../store/store.ts";
import { type AgentChoice, restartKey } from "../../task/keys/call-keys.ts";
import { agentKey, awayKey } from "../../task/keys/keyspace.ts";
import { drainKey, unreachableKey } from "../../task/keys/node-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import type { TaskView } from "../../task/read/view.ts";
import {
  decodeAgent,
  decodeAway,
  decodeDrain,
  decodeRestart,
  decodeUnreachable,
} from "../../task/records/decode-members.ts";
import type { AgentRecord } from "../../task/records/member-records.ts";
import { because, type WhyReason } from "./reason.ts";

const REMEDY = "etask agents list";

/** Why a task waits for an agent. */
export async function whyCalled(
  store: Store,
  now: number,
  calls: AgentChoice,
  seen: TaskView,
): Promise<WhyReason> {
  // The name and labels of the agent are hidden from readers who may not see the task's input.
  const shows = seen.waitsFor !== undefined;
  if (typeof calls !== "string") {
    const labels = Object.entries(calls.labels).map(([name, value]) => `${name}=${value}`);
    const which = shows && labels.length > 0 ? ` with the labels ${labels.join(", ")}` : "";
    return because(
      "agent-away",
      `It is waiting for an agent${which} that has free capacity`,
      REMEDY,
    );
  }
  const name = shows ? `agent ${calls}` : "its agent";
  const entry = await store.get(agentKey(calls));
  const agent = entry && readOr(entry, decodeAgent);
  const [drain, report] = await Promise.all([
    store.get(drainKey(calls)),
    store.get(unreachableKey(calls)),
  ]);
  if (drain && (!agent || agent.records)) {
    const text = `It is waiting for ${name}, which is drained${byWhom(readOr(drain, decodeDrain) ?? {})}`;
    return because("agent-drained", text, `etask agents resume ${shows ? calls : "NAME"}`);
  }
  const cut = report && readOr(report, decodeUnreachable);
  if (cut && cut.incarnation === agent?.incarnation) {
    const why = shows ? ` from ${cut.from}: ${cut.error}` : "";
    const text = `It is waiting for ${name}, which is registered but unreachable${why}`;
    return because("agent-unreachable", text, REMEDY);
  }
  if (agent)
    return because("agent-busy", `It is waiting for ${name}, which ${busyText(agent, seen)}`);
  const [away, restart] = await Promise.all([
    store.get(awayKey(calls)),
    store.get(restartKey(calls, seen.id)),
  ]);
  const since = away && readOr(away, decodeAway)?.since;
  const { by } = (restart && readOr(restart, decodeRestart)) ?? {};
  const until = by === undefined ? "" : `; the task stopped it, and fails in ${leftText(by, now)}`;
  const where =
    since === undefined
      ? "which is offline and has not been seen recently"
      : `which has been offline since ${new Date(since).toISOString()} ` +
        `(${ageText(now - since)})`;
  return because("agent-away", `It is waiting for ${name}, ${where}${until}`, REMEDY);
}

function busyText({ leaving, free, room }: AgentRecord, { when }: TaskView): string {
  if (leaving) return "is stopping";
  if (free === 0) return "is at its concurrency limit";
  if (when === "idle" && room?.idle === false) {
    return `has no capacity for idle tasks: ${room.why.join(", ")}`;
  }
  return "has free capacity: the task continues within seconds";
}

function leftText(by: number, now: number): string {
  return ageText(Math.max(0, by - now));
}
