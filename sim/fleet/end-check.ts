/** Checks what agents do about methods that outlast their calls: A18 and A19. */
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import { acceptanceKey } from "../../src/task/keys/call-keys.ts";
import { agentKey } from "../../src/task/keys/keyspace.ts";
import { type Acceptance, acceptanceIn, isUnderWay } from "../../src/task/nodes/acceptances.ts";
import { agentIn } from "../../src/task/read/live-agents.ts";
import { NO_FAULTS } from "../network/faults.ts";
import type { Network } from "../network/network.ts";
import type { Journal, MethodRun } from "./journal.ts";

const LOOK_MS = 1_000;
/** The time that an undisturbed agent gets. A request from before may have to time out first. */
const NOTICE_MS = 20_000;

/** Checks the ends of the calls of one world. */
export class EndCheck {
  readonly #journal: Journal;
  readonly #network: Network;

  constructor(journal: Journal, network: Network) {
    this.#journal = journal;
    this.#network = network;
    journal.events.on("end", (acceptance) => this.#checkEnd(acceptance));
    journal.events.on("begin", (run) => {
      const earlier = journal.runs.filter(({ id, node }) => id === run.id && node !== run.node);
      for (const before of earlier) if (before.call.isLost) this.#watch(before, journal.now);
    });
  }

  #checkEnd({ agent, id, record: { end } }: Acceptance): void {
    const runs = this.#journal.runs.filter((run) => run.id === id && run.node === agent);
    if (end?.is !== "lost" && runs.some(isRunning)) {
      this.#journal.fail("A18", id, `it runs on ${agent}, but its end is recorded: ${end?.is}`);
    }
  }

  /** Follows a lost call whose task has begun on another node. */
  #watch(run: MethodRun, calmSince: number): void {
    const journal = this.#journal;
    const { scheduler, storage } = this.#network;
    const call = acceptanceIn(storage.get(acceptanceKey(run.node, run.id)));
    // If the task has left the other node again, an attempt may have taken the call over.
    if (!isRunning(run) || (call && isUnderWay(call))) return;
    const record = recordOf(storage, run.node);
    // An agent that is stopping has aborted all of its calls, or soon will.
    const isBack = record !== undefined && !record.leaving && this.#isCalm(run);
    if (!isBack || journal.now < calmSince + NOTICE_MS) {
      const next = () => this.#watch(run, isBack ? calmSince : journal.now);
      scheduler.after(LOOK_MS, next, { wakes: false });
    } else if (!run.signal.aborted) {
      journal.fail("A19", run.id, `${run.node} is back, and lets it run although it has moved`);
    } else if (!record.strays?.includes(run.id)) {
      journal.fail("A19", run.id, `${run.node} is back, and does not show that it runs`);
    }
  }

  #isCalm({ life: { mutedUntil, deafUntil, pausedUntil } }: MethodRun): boolean {
    const isCutOff = Math.max(mutedUntil, deafUntil, pausedUntil) > this.#journal.now;
    return !isCutOff && this.#network.rates === NO_FAULTS;
  }
}

function isRunning(run: MethodRun): boolean {
  return !run.end && !run.life.dead && !run.isUnrecorded && run.isUndisturbed();
}

function recordOf(storage: MemoryStorage, node: string) {
  const entry = storage.get(agentKey(node));
  return entry && agentIn(entry);
}
