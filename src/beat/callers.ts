/**
 * A loop of the leading Beat that releases tasks which wait for an agent, that is, puts them back
 * into their queues so that a worker calls the agent again.
 *
 * When an agent is absent or has no free slot, a worker puts the task on a waitlist under `call/`.
 * The waitlist's callee is the agent's name, or a selector of labels. The worker does so only if
 * the agent's key is unchanged since it read it, so this loop, which watches those keys, sees every
 * later change. It then releases a group of tasks (`groupFor`), and another every {@link PACE_MS}
 * while more are waiting and the agent has capacity.
 *
 * For a task with labels, the worker can check the key of only one matching agent, so a change of
 * the others may be missed. They are therefore checked every {@link PROBE_MS}. Each task also wakes
 * by itself, rarely, in case something was lost.
 *
 * A release is guarded by the waitlist entry and the task, so several of these loops at once are
 * harmless. If the process dies, the next leader checks all agents.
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
import { positionOf } from "../task/records/position.ts";
import type { AgentRecord } from "../task/records/process-records.ts";
import { decodeAgent, decodeUnreachable } from "../task/records/process-records.ts";
import { formatOf } from "../task/records/task-format.ts";
import { DrainedWaitlist } from "./drained-waitlist.ts";
import { type ActingSink, followAndAct } from "./follow-and-act.ts";
import { handoverOf } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";
import type { Stopwatches } from "./stopwatches.ts";

/** Pause between two groups of tasks for an agent that still has capacity. */
const PACE_MS = 1_000;
/** The most tasks in one group, and its size if the agent does not report its free slots. */
const RELEASE_MAX = 1_000;
/** After this many `fullGroups`, the released tasks are assumed not to reach the agent. */
const STUCK_GROUPS = 5;
const READS_AT_ONCE = 32;
const PROBE_MS = 2_000;
/** How long a worker's report that an agent is unreachable counts, unless it is repeated. */
const REPORT_VALID_MS = 4_500;
/** How often all agents are listed and checked afresh, in case an event was lost. */
const RELIST_MS = 3_600_000;

/** Releases tasks until `signal` aborts; throws what the store throws. */
export async function runCallers(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  const releaser = new WaitlistReleaser(beat, (await handoverOf(beat)).stopwatchesOf("reports"));
  while (!signal.aborted) {
    const round = new AbortController();
    const cancel = beat.clock.after(RELIST_MS, () => round.abort());
    const ends = AbortSignal.any([signal, round.signal]);
    await followAndAct(beat, AGENTS_RANGE, releaser, ends).finally(cancel);
  }
}

interface LiveAgent {
  readonly name: string;
  readonly record: AgentRecord;
  /** Set if the agent is drained. */
  readonly drained: DrainedWaitlist | undefined;
  /** How many groups in a row were released without emptying its waitlists or changing its key. */
  fullGroups: number;
}

class WaitlistReleaser implements ActingSink {
  readonly #beat: BeatDeps;
  readonly #agents = new Map<string, LiveAgent>();
  /** The agents to check, and when, in monotonic time. */
  readonly #checkAt = new Map<string, number>();
  readonly #wakeup = new Wakeup();
  /** The agent processes (incarnations) that workers have reported as unreachable, by name. */
  #reports = new Map<string, string | undefined>();
  #probeAt = 0;
  /** The ages of the reports, by their revisions. */
  readonly #reportAges: Stopwatches;

  constructor(beat: BeatDeps, reportAges: Stopwatches) {
    this.#reportAges = reportAges;
    this.#beat = beat;
  }

  reset(entries: readonly Entry[]): void {
    this.#agents.clear();
    this.#checkAt.clear();
    for (const entry of entries) this.#updateAgent(entry);
  }

  apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#updateAgent(event.entry);
      else this.#forget(nameOfKey(event.key));
    }
  }

  /** Releases tasks for the agents whose check is due, then sleeps until a check or a change. */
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
      if (!this.#checkAt.has(name) && labelWaitlistsOf(agent, waitlists).length > 0)
        this.#checkAt.set(name, now);
    }
    const reports = new Map<string, string | undefined>();
    for (const entry of entries) {
      const { key, modRevision: revision } = entry;
      const name = nameOfKey(key);
      const incarnation = readOr(entry, decodeUnreachable)?.incarnation;
      const deletion = { guards: [keyUnchanged(key, revision)], writes: [del(key)] };
      if (this.#reportAges.measureMs(String(revision)) < REPORT_VALID_MS)
        reports.set(name, incarnation);
      else await store.commit([deletion]);
      this.#checkAt.set(name, now);
    }
    const revisions = new Set(entries.map(({ modRevision }) => String(modRevision)));
    this.#reportAges.keepOnly((revision) => revisions.has(revision));
    this.#reports = reports;
    this.#probeAt = now + PROBE_MS;
  }

  /** Schedules an immediate check of a new or changed agent, unless it accepts no calls. */
  #updateAgent(entry: Entry): void {
    const name = nameOfKey(entry.key);
    const record = readOr(entry, decodeAgent);
    if (!record || record.leaving || (record.free === 0 && !record.freeWhileDrained)) {
      this.#forget(name);
      return;
    }
    // Having free slots only for `whileDrained` tasks means that the agent is drained.
    const drained =
      record.free === 0 ? (this.#agents.get(name)?.drained ?? new DrainedWaitlist()) : undefined;
    this.#agents.set(name, { name, record, drained, fullGroups: 0 });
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
      const { incarnation, room } = agent.record;
      const isUnreachable = this.#reports.get(name) === incarnation;
      const { size, reservedAt } = groupFor(agent, isUnreachable);
      const callees = [name, ...labelWaitlistsOf(agent, waitlists).map(({ callee }) => callee)];
      // Idle tasks are left out if the agent's host reports no headroom (`room`) for them.
      const ranges = callees.map((callee) => callRange(callee, room?.idle !== false));
      const hasMore = await this.#release(agent, ranges, size, reservedAt);
      const needsNextGroup = hasMore && !isUnreachable;
      agent.fullGroups = needsNextGroup ? agent.fullGroups + 1 : 0;
      // If the agent has changed meanwhile, it is checked again because of that.
      const hasChanged = this.#agents.get(name) !== agent || this.#checkAt.has(name);
      if (needsNextGroup && !hasChanged) {
        this.#checkAt.set(name, this.#beat.clock.monotonic() + PACE_MS);
      }
    }
  }

  /**
   * Releases up to `most` tasks, in one order across the waitlists. The first waitlist is the one
   * under the agent's own name. Returns whether more tasks may be waiting.
   */
  async #release(
    agent: LiveAgent,
    waitlists: readonly KeyRange[],
    most: number,
    reservedAt: string | undefined,
  ): Promise<boolean> {
    const { drained } = agent;
    const { store, clock } = this.#beat;
    const heads = await mapConcurrent([...waitlists.entries()], async ([index, waitlist]) =>
      drained && index === 0
        ? drained.firstWhileDrained(store, waitlist, most)
        : (await store.range(waitlist, { limit: most })).entries,
    );
    const entries = heads.flat().sort(byOrder).slice(0, most);
    let hasConflict = false;
    let skipped = 0;
    const decide = (entry: Entry, store: Store) =>
      releasePart(store, entry, clock.now(), reservedAt);
    for await (const parts of readInBatches(store, entries, decide, READS_AT_ONCE)) {
      const wanted = parts.filter((part) => part !== undefined);
      skipped += parts.length - wanted.length;
      if ((await commitEach(store, wanted)).includes(false)) hasConflict = true;
    }
    if (hasConflict) return true;
    if (entries.length < most) return false;
    if (skipped === 0) return true;
    if (drained) return false;
    // Skipped entries stay on their waitlists, so continue behind them to fill the group.
    const rest = waitlists.map(({ start, end }) => {
      const last = entries.findLast(({ key }) => key >= start && key < end);
      return { start: last ? afterKey(last.key) : start, end };
    });
    return this.#release(agent, rest, skipped, reservedAt);
  }
}

/** How many tasks to release at once, and the agent that is to reserve slots for them, if any. */
function groupFor({ name, record, drained, fullGroups }: LiveAgent, isUnreachable: boolean) {
  // One task with each probe makes some worker try to reach the agent again.
  if (isUnreachable) return { size: 1 };
  // The released tasks have not reached the agent, so they wait for something else, such as a
  // limit. The waitlists are emptied, so that the tasks behind them can start.
  if (fullGroups >= STUCK_GROUPS) return { size: RELEASE_MAX };
  const free = (drained ? record.freeWhileDrained : record.free) ?? RELEASE_MAX;
  // Where slots are scarce, one is reserved for each task with labels, so no later task takes it.
  const reservedAt = free < CONTESTED_SLOTS ? name : undefined;
  return { size: Math.min(free, RELEASE_MAX), reservedAt };
}

/** The waitlists by labels from which an agent can get tasks now. */
function labelWaitlistsOf(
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
 * The part that releases a task, or deletes its entry if the task no longer waits there.
 * `undefined` leaves the entry alone, because its key or its task cannot be read.
 */
async function releasePart(
  store: Store,
  entry: Entry,
  now: number,
  reservedAt: string | undefined,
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
  return promotePart(entry, task, now, reserves ? reservedAt : undefined);
}
