/**
 * Releases tasks that wait for an agent.
 *
 * A task whose agent is absent or has no room is listed under `call/`, by that agent's name or by
 * the labels that its agent must have. It was only put there if the agent's key was unchanged since
 * the worker had read it, so whatever happens to the agent later changes its key and is seen here.
 * Then as many tasks are released as the agent accepts, in their order. While more are waiting and
 * it still has room, others follow every {@link PACE_MS}.
 *
 * An agent that workers cannot reach (`unreachable/`) gets one task every {@link PROBE_MS}, so that
 * some worker tries again. If none repeats its report, the record goes, and the others follow.
 *
 * A drained agent gets only the tasks that name it and have `whileDrained`.
 *
 * With labels there is no single key to guard. So such a task is also checked after some time, soon
 * at first (`tasks/rpc/put-off.ts`). All others are checked rarely, in case something was lost.
 *
 * Each step is guarded by the entry and the task as they were read, so any number of these loops is
 * harmless. If the process dies, the next leader checks all agents.
 */
import { Wakeup } from "../base/async/wakeup.ts";
import { dropDuePart, promotePart } from "../broker/moves/promote.ts";
import { commitEach } from "../coordination/commit-bulk.ts";
import { listAll } from "../coordination/follower.ts";
import { del, keyUnchanged, type Part } from "../store/part.ts";
import { afterKey, type KeyRange } from "../store/range.ts";
import type { Entry, Revision, Store, WatchBatch } from "../store/store.ts";
import { calleeOf, callRange, LABEL_CALLS_RANGE, parseCallKey } from "../task/keys/call-keys.ts";
import { AGENTS_RANGE, nameOfKey } from "../task/keys/keyspace.ts";
import { UNREACHABLE_RANGE } from "../task/keys/node-keys.ts";
import { mustKeepEntries, readOr, readRecords } from "../task/read/task-reader.ts";
import { decodeCall } from "../task/records/decode.ts";
import { decodeAgent, decodeUnreachable } from "../task/records/decode-members.ts";
import { formOf } from "../task/records/form.ts";
import type { AgentRecord } from "../task/records/member-records.ts";
import { positionOf } from "../task/records/position.ts";
import { DrainedLine } from "./drained-line.ts";
import { type ActingSink, followAndAct } from "./follow-and-act.ts";
import type { BeatDeps } from "./leadership.ts";

/** Pause between two groups of tasks for an agent that still has room. */
const PACE_MS = 1_000;
/** Tasks released at once for an agent that has never been full. */
const ROOM = 1_000;
const READS_AT_ONCE = 32;
const PROBE_MS = 2_000;
/** How long the report that an agent is unreachable counts. */
const REPORTED_MS = 4_500;

/** Releases tasks until `signal` aborts; throws what the store throws. */
export function runCallers(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  return followAndAct(beat, AGENTS_RANGE, new Callers(beat), signal);
}

interface Seen {
  readonly record: AgentRecord;
  readonly revision: Revision;
  /** Set if the agent is drained. */
  readonly drained: DrainedLine | undefined;
}

interface Report {
  readonly incarnation: string | undefined;
  readonly revision: Revision;
  readonly seenAt: number;
}

class Callers implements ActingSink {
  readonly #beat: BeatDeps;
  readonly #agents = new Map<string, Seen>();
  /** The agents to check, and when, in monotonic time. */
  readonly #due = new Map<string, number>();
  readonly #wakeup = new Wakeup();
  /** The unreachable lives of agents by name, and when their report was first seen. */
  #reports = new Map<string, Report>();
  #probeAt = 0;

  constructor(beat: BeatDeps) {
    this.#beat = beat;
  }

  reset(entries: readonly Entry[]): void {
    this.#agents.clear();
    this.#due.clear();
    for (const entry of entries) this.#see(entry);
  }

  apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#see(event.entry);
      else this.#forget(nameOfKey(event.key));
    }
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#beat;
    while (!signal.aborted) {
      if (this.#agents.size + this.#reports.size === 0)
        this.#probeAt = clock.monotonic() + PROBE_MS;
      else if (this.#probeAt <= clock.monotonic()) await this.#probe();
      const now = clock.monotonic();
      const due = [...this.#due].filter(([, at]) => at <= now).map(([name]) => name);
      for (const name of due) this.#due.delete(name);
      if (due.length > 0) await this.#answer(due);
      const probes = this.#agents.size + this.#reports.size > 0 ? [this.#probeAt] : [];
      const next = Math.min(...this.#due.values(), ...probes);
      await this.#wakeup.waitFor(Math.max(0, next - clock.monotonic()), clock, signal);
    }
  }

  /** Reads the reports, deletes old ones, and checks the agents of both. */
  async #probe(): Promise<void> {
    const { store, clock } = this.#beat;
    const { entries } = await listAll(store, UNREACHABLE_RANGE);
    const now = clock.monotonic();
    const reports = new Map<string, Report>();
    for (const entry of entries) {
      const { key, modRevision: revision } = entry;
      const name = nameOfKey(key);
      const known = this.#reports.get(name);
      const seenAt = known?.revision === revision ? known.seenAt : now;
      const incarnation = readOr(entry, decodeUnreachable)?.incarnation;
      const gone = { guards: [keyUnchanged(key, revision)], writes: [del(key)] };
      if (now < seenAt + REPORTED_MS) reports.set(name, { incarnation, revision, seenAt });
      else await store.commit([gone]);
      this.#due.set(name, now);
    }
    this.#reports = reports;
    this.#probeAt = now + PROBE_MS;
  }

  #see(entry: Entry): void {
    const name = nameOfKey(entry.key);
    const record = readOr(entry, decodeAgent);
    if (!record || record.leaving || (record.free === 0 && !record.freeWhileDrained)) {
      this.#forget(name);
      return;
    }
    const drained =
      record.free === 0 ? (this.#agents.get(name)?.drained ?? new DrainedLine()) : undefined;
    this.#agents.set(name, { record, revision: entry.modRevision, drained });
    this.#due.set(name, this.#beat.clock.monotonic());
    this.#wakeup.wake();
  }

  #forget(name: string): void {
    this.#agents.delete(name);
    this.#due.delete(name);
  }

  /** Releases tasks that wait for these agents, by name or by labels. */
  async #answer(names: readonly string[]): Promise<void> {
    const byLabels = await this.#labelled();
    for (const name of names) {
      const agent = this.#agents.get(name);
      if (!agent) continue;
      const { record, drained } = agent;
      const fitting = (drained ? [] : byLabels).filter(({ labels }) =>
        Object.entries(labels).every(([label, value]) => record.labels[label] === value),
      );
      const isUnreachable = this.#reports.get(name)?.incarnation === record.incarnation;
      const free = drained ? record.freeWhileDrained : record.free;
      let left = isUnreachable ? 1 : Math.min(free ?? ROOM, ROOM);
      for (const callee of [name, ...fitting.map(({ callee }) => callee)]) {
        const range = callRange(callee, record.room?.idle !== false);
        if (left > 0) left -= await this.#letGoOn(range, left, agent);
      }
      // If the agent has changed meanwhile, it is checked again because of that.
      if (left <= 0 && !isUnreachable && this.#agents.get(name) === agent && !this.#due.has(name)) {
        this.#due.set(name, this.#beat.clock.monotonic() + PACE_MS);
      }
    }
  }

  /** The sets of labels by which tasks wait. Takes one read for each, and one more. */
  async #labelled(): Promise<{ callee: string; labels: Readonly<Record<string, string>> }[]> {
    const found = [];
    let { start, end } = LABEL_CALLS_RANGE;
    for (;;) {
      const [entry] = (await this.#beat.store.range({ start, end }, { limit: 1 })).entries;
      if (!entry) return found;
      const { callee } = parseCallKey(entry.key) ?? {};
      const labels = readOr(entry, decodeCall)?.labels;
      if (callee !== undefined && labels) found.push({ callee, labels });
      start = callee === undefined ? afterKey(entry.key) : callRange(callee, true).end;
    }
  }

  /**
   * Releases up to `most` tasks of a range in their order, as of the agent's key or later.
   * Returns their number; if some had changed meanwhile, `most`, so that others follow.
   */
  async #letGoOn(range: KeyRange, most: number, agent: Seen): Promise<number> {
    const { drained, revision: since } = agent;
    const { store, clock } = this.#beat;
    const { entries, revision } = drained
      ? { entries: await drained.firstExempt(store, range, most, since), revision: since }
      : await store.range(range, { limit: most });
    let changed = revision < since;
    let skipped = 0;
    for (let index = 0; index < entries.length; index += READS_AT_ONCE) {
      const some = entries.slice(index, index + READS_AT_ONCE);
      const parts = await Promise.all(some.map((entry) => partOf(store, entry, clock.now())));
      const wanted = parts.filter((part) => part !== undefined);
      skipped += parts.length - wanted.length;
      if ((await commitEach(store, wanted)).includes(false)) changed = true;
    }
    if (changed) return most;
    const released = entries.length - skipped;
    const last = entries[most - 1];
    if (skipped === 0 || !last || drained) return released;
    // Entries that stay must not block the tasks behind them.
    const rest = { start: afterKey(last.key), end: range.end };
    return released + (await this.#letGoOn(rest, skipped, agent));
  }
}

/** Releases the task of an entry, or drops an outdated entry. Skips an unreadable task. */
async function partOf(store: Store, entry: Entry, now: number): Promise<Part | undefined> {
  const { id, callee } = parseCallKey(entry.key) ?? {};
  if (id === undefined) return undefined;
  const read = await readRecords(store, id);
  if (mustKeepEntries(read)) return undefined;
  const { task } = read;
  const { state } = task ?? {};
  if (!task || state?.state !== "scheduled" || state.calls === undefined) {
    return dropDuePart(entry, read);
  }
  const isIts =
    calleeOf(state.calls) === callee &&
    formOf(task.spec, state).callKey(state.calls, positionOf(task.spec, state), id) === entry.key;
  return isIts ? promotePart(entry, task, now) : dropDuePart(entry, read);
}
