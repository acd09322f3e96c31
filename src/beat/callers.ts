/**
 * A loop of the leading Beat that releases tasks which wait for an agent, that is, puts them back
 * into their queues so that a worker calls the agent again.
 *
 * When an agent is absent or has no free slot, a worker puts the task on a *waitlist* under
 * `call/`. The waitlist's *callee* is the agent's name, or a selector of labels that several agents
 * may match. The worker does so only if the agent's key is unchanged since it read it, so this
 * loop, which watches those keys, sees every later change of the agent.
 *
 * When an agent's key changes, the loop releases as many tasks as the agent has free slots, in one
 * order across all its waitlists. While more are waiting and it still has capacity, another group
 * follows every {@link PACE_MS}. If the agent has few free slots, one is reserved for each task
 * with labels, so that a later task cannot take it meanwhile.
 *
 * If the agent's key has not changed after {@link STUCK_ROUNDS} groups, the released tasks must be
 * waiting for something else, such as a limit. Then the waitlists are emptied, so that the tasks
 * behind them can start.
 *
 * Workers report an agent that they cannot reach under `unreachable/`. That agent gets one task
 * every {@link PROBE_MS}, so that some worker tries again. If no worker repeats the report, it is
 * deleted, and the other tasks follow. A drained agent gets only tasks with `whileDrained`.
 *
 * For a task with labels, the worker can check the key of only one matching agent, so a change of
 * the others may be missed. They are therefore checked every {@link PROBE_MS}. Each task also wakes
 * by itself, rarely, in case something was lost.
 *
 * Each release commits only if the waitlist entry and the task are unchanged, so several of these
 * loops at once are harmless. If the process dies, the next leader checks all agents.
 */
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { dropDuePart, promotePart } from "../broker/moves/promote.ts";
import { commitEach } from "../coordination/commit-bulk.ts";
import { listAll } from "../coordination/follower.ts";
import { readInBatches } from "../store/bounded-reads.ts";
import { del, keyUnchanged, type Part } from "../store/part.ts";
import { afterKey, type KeyRange } from "../store/range.ts";
import type { Entry, Store, WatchBatch } from "../store/store.ts";
import { calleeOf, callRange, parseCallKey } from "../task/keys/call-keys.ts";
import { PREFIX } from "../task/keys/families.ts";
import { AGENTS_RANGE, nameOfKey } from "../task/keys/keyspace.ts";
import { UNREACHABLE_RANGE } from "../task/keys/node-keys.ts";
import {
  CONTESTED_SLOTS,
  decodeSelector,
  type LabelWaitlist,
  readLabelWaitlists,
  selects,
} from "../task/nodes/node-selector.ts";
import { mustKeepEntries, readOr, readRecords } from "../task/read/task-reader.ts";
import { decodeAgent, decodeUnreachable } from "../task/records/decode-members.ts";
import type { AgentRecord } from "../task/records/member-records.ts";
import { positionOf } from "../task/records/position.ts";
import { formatOf } from "../task/records/task-format.ts";
import { DrainedWaitlist } from "./drained-waitlist.ts";
import { type ActingSink, followAndAct } from "./follow-and-act.ts";
import { handoverOf } from "./handover.ts";
import type { LeaderWaits } from "./leader-waits.ts";
import type { BeatDeps } from "./leadership.ts";

/** Pause between two groups of tasks for an agent that still has capacity. */
const PACE_MS = 1_000;
/** Tasks released at once for an agent that has never been full. */
const RELEASE_MAX = 1_000;
const STUCK_ROUNDS = 5;
const READS_AT_ONCE = 32;
const PROBE_MS = 2_000;
/** How long the report that an agent is unreachable counts. */
const REPORT_VALID_MS = 4_500;
/** How often all agents are listed and checked afresh, in case an event was lost. */
const RELIST_MS = 3_600_000;

/** Releases tasks until `signal` aborts; throws what the store throws. */
export async function runCallers(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const callers = new Callers(beat, (await handoverOf(beat)).waitsOf("reports"));
  while (!signal.aborted) {
    const round = new AbortController();
    const cancel = beat.clock.after(RELIST_MS, () => round.abort());
    const ends = AbortSignal.any([signal, round.signal]);
    await followAndAct(beat, AGENTS_RANGE, callers, ends).finally(cancel);
  }
}

interface LiveAgent {
  readonly name: string;
  readonly record: AgentRecord;
  /** Set if the agent is drained. */
  readonly drained: DrainedWaitlist | undefined;
  /** How often in a row all its free slots were filled without a change of its key. */
  rounds: number;
}

/** A report that an agent is unreachable. `incarnation` identifies the agent's process. */
interface Report {
  readonly incarnation: string | undefined;
}

class Callers implements ActingSink {
  readonly #beat: BeatDeps;
  readonly #agents = new Map<string, LiveAgent>();
  /** The agents to check, and when, in monotonic time. */
  readonly #checkAt = new Map<string, number>();
  readonly #wakeup = new Wakeup();
  /** By name, the agent processes (`incarnation`) that workers have reported as unreachable. */
  #reports = new Map<string, Report>();
  #probeAt = 0;
  /** The ages of the reports, by their revisions. */
  readonly #reportAges: LeaderWaits;

  constructor(beat: BeatDeps, waits: LeaderWaits) {
    this.#reportAges = waits;
    this.#beat = beat;
  }

  /** Called with the keys of all live agents, at the start and after each new listing. */
  reset(entries: readonly Entry[]): void {
    this.#agents.clear();
    this.#checkAt.clear();
    for (const entry of entries) this.#noteAgent(entry);
  }

  apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#noteAgent(event.entry);
      else this.#forget(nameOfKey(event.key));
    }
  }

  /**
   * Releases tasks for the agents whose check is due, and sleeps until the next check or change.
   */
  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#beat;
    while (!signal.aborted) {
      if (this.#agents.size + this.#reports.size === 0)
        this.#probeAt = clock.monotonic() + PROBE_MS;
      else if (this.#probeAt <= clock.monotonic()) await this.#probe();
      const now = clock.monotonic();
      const due = [...this.#checkAt].filter(([, at]) => at <= now).map(([name]) => name);
      for (const name of due) this.#checkAt.delete(name);
      if (due.length > 0) await this.#releaseFor(due);
      const probes = this.#agents.size + this.#reports.size > 0 ? [this.#probeAt] : [];
      const next = Math.min(...this.#checkAt.values(), ...probes);
      await this.#wakeup.waitFor(Math.max(0, next - clock.monotonic()), clock, signal);
    }
  }

  /** Checks the agents that have a report or a waitlist by labels, and deletes old reports. */
  async #probe(): Promise<void> {
    const { store, clock } = this.#beat;
    const [{ entries }, { waitlists }] = await Promise.all([
      listAll(store, UNREACHABLE_RANGE),
      readLabelWaitlists(store),
    ]);
    const now = clock.monotonic();
    for (const [name, agent] of this.#agents) {
      if (!this.#checkAt.has(name) && waitlistsOf(agent, waitlists).length > 0)
        this.#checkAt.set(name, now);
    }
    const reports = new Map<string, Report>();
    for (const entry of entries) {
      const { key, modRevision: revision } = entry;
      const name = nameOfKey(key);
      const incarnation = readOr(entry, decodeUnreachable)?.incarnation;
      const gone = { guards: [keyUnchanged(key, revision)], writes: [del(key)] };
      if (this.#reportAges.waitedMs(String(revision)) < REPORT_VALID_MS)
        reports.set(name, { incarnation });
      else await store.commit([gone]);
      this.#checkAt.set(name, now);
    }
    const revisions = new Set(entries.map(({ modRevision }) => String(modRevision)));
    this.#reportAges.keep((revision) => revisions.has(revision));
    this.#reports = reports;
    this.#probeAt = now + PROBE_MS;
  }

  /** Schedules an immediate check of a new or changed agent, unless it accepts no calls. */
  #noteAgent(entry: Entry): void {
    const name = nameOfKey(entry.key);
    const record = readOr(entry, decodeAgent);
    if (!record || record.leaving || (record.free === 0 && !record.freeWhileDrained)) {
      this.#forget(name);
      return;
    }
    // Having free slots only for `whileDrained` tasks means that the agent is drained.
    const drained =
      record.free === 0 ? (this.#agents.get(name)?.drained ?? new DrainedWaitlist()) : undefined;
    this.#agents.set(name, { name, record, drained, rounds: 0 });
    this.#checkAt.set(name, this.#beat.clock.monotonic());
    this.#wakeup.wake();
  }

  #forget(name: string): void {
    this.#agents.delete(name);
    this.#checkAt.delete(name);
  }

  /** Releases tasks that wait for these agents, by name or by labels. */
  async #releaseFor(names: readonly string[]): Promise<void> {
    const { waitlists } = await readLabelWaitlists(this.#beat.store);
    for (const name of names) {
      const agent = this.#agents.get(name);
      if (!agent) continue;
      const { record, drained } = agent;
      const isUnreachable = this.#reports.get(name)?.incarnation === record.incarnation;
      const reported = drained ? record.freeWhileDrained : record.free;
      const free = agent.rounds >= STUCK_ROUNDS ? RELEASE_MAX : (reported ?? RELEASE_MAX);
      const most = isUnreachable ? 1 : Math.min(free, RELEASE_MAX);
      const callees = [name, ...waitlistsOf(agent, waitlists).map(({ callee }) => callee)];
      // Idle tasks are left out if the agent's host reports no headroom (`room`) for them.
      const ranges = callees.map((callee) => callRange(callee, record.room?.idle !== false));
      const reserved = free < CONTESTED_SLOTS && !isUnreachable ? name : undefined;
      const hasMore = (await this.#release(agent, ranges, most, reserved)) >= most;
      agent.rounds = hasMore && !isUnreachable ? agent.rounds + 1 : 0;
      // If the agent has changed meanwhile, it is checked again because of that.
      if (
        hasMore &&
        !isUnreachable &&
        this.#agents.get(name) === agent &&
        !this.#checkAt.has(name)
      ) {
        this.#checkAt.set(name, this.#beat.clock.monotonic() + PACE_MS);
      }
    }
  }

  /**
   * Releases up to `most` tasks of these waitlists in their order. The first waitlist is the one
   * under the agent's own name. `reserved` names the agent if it is to keep slots for the tasks.
   *
   * Returns how many entries were handled. If a commit met a conflict, it returns `most`, so that
   * the caller schedules another group.
   */
  async #release(
    agent: LiveAgent,
    waitlists: readonly KeyRange[],
    most: number,
    reserved: string | undefined,
  ): Promise<number> {
    const { drained } = agent;
    const { store, clock } = this.#beat;
    const heads = await mapConcurrent([...waitlists.entries()], async ([index, waitlist]) =>
      drained && index === 0
        ? drained.firstExempt(store, waitlist, most)
        : (await store.range(waitlist, { limit: most })).entries,
    );
    const entries = heads.flat().sort(byOrder).slice(0, most);
    let changed = false;
    let skipped = 0;
    const decide = (entry: Entry, store: Store) => releasePart(store, entry, clock.now(), reserved);
    for await (const parts of readInBatches(store, entries, decide, READS_AT_ONCE)) {
      const wanted = parts.filter((part) => part !== undefined);
      skipped += parts.length - wanted.length;
      if ((await commitEach(store, wanted)).includes(false)) changed = true;
    }
    if (changed) return most;
    const released = entries.length - skipped;
    if (skipped === 0 || entries.length < most || drained) return released;
    // Skipped entries stay on their waitlists, so continue behind them to fill the group.
    const rest = waitlists.map(({ start, end }) => {
      const last = entries.findLast(({ key }) => key >= start && key < end);
      return { start: last ? afterKey(last.key) : start, end };
    });
    return released + (await this.#release(agent, rest, skipped, reserved));
  }
}

/** The waitlists by labels from which an agent can get tasks now. */
function waitlistsOf(
  { name, record, drained }: LiveAgent,
  waitlists: readonly LabelWaitlist[],
): LabelWaitlist[] {
  return waitlists.filter(
    ({ selector }) => selects(selector, name, record) && (!drained || selector.whileDrained),
  );
}

/** Orders entries of different waitlists by what follows the callee in their keys. */
function byOrder(one: Entry, other: Entry): number {
  const orderOf = ({ key }: Entry) => key.slice(key.indexOf("/", PREFIX.call.length));
  return orderOf(one) < orderOf(other) ? -1 : 1;
}

/**
 * Builds the conditional transaction (`Part`) for a waitlist entry: it releases the task, or
 * deletes the entry if the task no longer waits there. Returns `undefined` to leave the entry
 * alone, if its key or its task cannot be read.
 */
async function releasePart(
  store: Store,
  entry: Entry,
  now: number,
  reserved: string | undefined,
): Promise<Part | undefined> {
  const { id, callee } = parseCallKey(entry.key) ?? {};
  if (id === undefined) return undefined;
  const read = await readRecords(store, id);
  if (mustKeepEntries(read)) return undefined;
  const { task } = read;
  const { state } = task ?? {};
  if (!task || state?.state !== "scheduled" || state.calls === undefined) {
    return dropDuePart(entry, read);
  }
  const isCurrentEntry =
    calleeOf(state.calls) === callee &&
    formatOf(task.spec, state).callKey(state.calls, positionOf(task.spec, state), id) === entry.key;
  if (!isCurrentEntry) return dropDuePart(entry, read);
  // compat(data): labels that were stored beside a worker of 0.4.0 have no method, and reserve no
  // slot.
  const reserves = typeof state.calls !== "string" && decodeSelector(state.calls.labels).method;
  return promotePart(entry, task, now, reserves ? reserved : undefined);
}
