/** What the processes of a run knew, collected from their journals. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import type { Note } from "../../sim/events/notes.ts";
import type { Finding } from "../../sim/oracle/finding.ts";
import type { Act } from "../../sim/world/acts.ts";
import { Ledger, type Order } from "../../sim/world/ledger.ts";
import { type Line, readJournal, type SeenEvent } from "../actors/journal.ts";
import type { KeyUse } from "../actors/reruns/workflows.ts";
import type { StoreOp } from "../linear/store-op.ts";
import { isDamaged } from "../record-faults.ts";

/** Everything that one watch of a store client has delivered. */
export interface WatchSession {
  readonly process: string;
  readonly after: number;
  readonly batches: { readonly revision: number; readonly events: readonly SeenEvent[] }[];
}

/** One handler call from the journal. */
export interface HandlerRun {
  readonly id: string;
  readonly attempt: number;
  readonly fence: number;
  readonly process: string;
  readonly startedAt: number;
  readonly wall: number;
  endedAt?: number;
}

/** The combined journals of a run. */
export interface Evidence {
  readonly ledger: Ledger;
  readonly runs: readonly HandlerRun[];
  readonly keys: readonly KeyUse[];
  readonly notes: readonly Note[];
  readonly ops: readonly StoreOp[];
  readonly sessions: readonly WatchSession[];
  /** Unexpected exceptions, which must never happen. */
  readonly broken: readonly string[];
  /** Number of requests and answers of handlers with steps. */
  readonly told: number;
  /** Attempts that were told something else than an earlier one. */
  readonly otherwise: readonly Finding[];
  /** Number of times that each event was published. */
  readonly events: ReadonlyMap<string, number>;
  readonly acts: number;
  /** Acts without a recorded end. */
  readonly actsCut: number;
}

interface Gathering {
  readonly ledger: Ledger;
  readonly runs: HandlerRun[];
  readonly keys: KeyUse[];
  readonly notes: Note[];
  readonly ops: StoreOp[];
  readonly sessions: WatchSession[];
  readonly broken: string[];
  readonly otherwise: Finding[];
  readonly events: Map<string, number>;
  readonly timeOf: (monotonic: number) => number;
  told: number;
  acts: number;
  actsCut: number;
}

/** Reads all journals in a directory; `timeOf` converts monotonic times to the oracle's. */
export function gather(directory: string, timeOf: (monotonic: number) => number): Evidence {
  const ledger = new Ledger();
  const evidence: Gathering = {
    ...{ ledger, runs: [], ops: [], sessions: [], broken: [], otherwise: [], events: new Map() },
    ...{ timeOf, keys: [], notes: [], told: 0, acts: 0, actsCut: 0 },
  };
  ledger.onOtherwise = (subject, what) =>
    evidence.otherwise.push({ invariant: "W3", revision: 0, subject, what });
  const files = readdirSync(directory).sort();
  for (const file of files) {
    const [, process, what] = /^(.+)\.(journal|effects)\.jsonl$/.exec(file) ?? [];
    if (process === undefined) continue;
    const lines = readJournal(join(directory, file));
    if (what === "effects") readEffects(evidence, lines);
    else readActs(evidence, process, lines);
  }
  return evidence;
}

function readEffects(evidence: Gathering, lines: readonly Line[]): void {
  const { ledger, runs, timeOf } = evidence;
  const hearing = new Map<string, (what: string) => void>();
  const begun = new Map<string, { run: HandlerRun; entry: ReturnType<Ledger["begin"]> }>();
  for (const line of lines) {
    if (line.kind === "run") {
      const { fence, attempt, startedAt } = line.run;
      const run: HandlerRun = { ...line.run, wall: line.wall };
      runs.push(run);
      const byHand = line.byHand ? { byHand: true as const } : {};
      const entry = ledger.begin({ ...line.run, startedAt: timeOf(startedAt), ...byHand });
      // A task taken by hand has only the common part of the result.
      if (line.byHand) entry.result = JSON.stringify({ fence, attempt });
      begun.set(`${line.run.id}@${fence}`, { run, entry });
    } else if (line.kind === "ran") {
      const { run, entry } = begun.get(`${line.id}@${line.fence}`) ?? {};
      if (!run || !entry) continue;
      run.endedAt = line.at;
      entry.over = true;
      entry.result = line.result ?? entry.result;
    } else if (line.kind === "told") {
      const attempt = `${line.key}@${line.fence}`;
      const hears = hearing.get(attempt) ?? ledger.hears(line.key, line.fence);
      hearing.set(attempt, hears);
      hears(line.what);
      evidence.told += 1;
    } else if (line.kind === "key") evidence.keys.push(line.use);
  }
}

function readActs(evidence: Gathering, process: string, lines: readonly Line[]): void {
  const { ledger, ops, broken, events } = evidence;
  const pending = new Map<number, Extract<Line, { kind: "act" }>>();
  const sessions = new Map<number, WatchSession>();
  /** What each client was doing when its process was killed, which may have taken effect. */
  const asked = new Map<string, StoreOp>();
  const retries = new Map<number, { id: string; from: number; until?: number }>();
  for (const line of lines) {
    switch (line.kind) {
      case "act":
        pending.set(line.seq, line);
        evidence.acts += 1;
        noteWish(ledger, line.act);
        if (line.act.kind === "retry") {
          retries.set(line.seq, { id: line.act.id, from: evidence.timeOf(line.at) });
        }
        break;
      case "done":
        pending.delete(line.seq);
        Object.assign(retries.get(line.seq) ?? {}, { until: evidence.timeOf(line.at) });
        for (const order of line.doings.orders) addOrder(evidence, order);
        ledger.waits.push(...line.doings.waits);
        for (const sighting of line.doings.sightings) {
          const seen = sighting.seen.filter(({ id }) => !isDamaged(id));
          ledger.sightings.push({ ...sighting, seen });
        }
        break;
      case "note":
        evidence.notes.push(line.note);
        break;
      case "event":
        events.set(line.name, (events.get(line.name) ?? 0) + 1);
        break;
      case "broken":
        broken.push(`${process}: ${line.what}`);
        break;
      case "asked":
        asked.set(line.op.client, line.op);
        break;
      case "op":
        asked.delete(line.op.client);
        ops.push(line.op);
        break;
      case "watch":
        sessions.set(line.session, { process, after: line.after, batches: [] });
        break;
      case "batch":
        sessions.get(line.session)?.batches.push(line);
        break;
    }
  }
  for (const retry of retries.values()) ledger.retries.add(retry);
  ops.push(...asked.values());
  evidence.sessions.push(...sessions.values());
  evidence.actsCut += pending.size;
  for (const { act, at } of pending.values()) {
    if (act.kind !== "enqueue") continue;
    addOrder(evidence, { n: act.input.n, sentAt: at, answer: { kind: "unknown" } });
  }
}

function addOrder({ ledger, timeOf }: Gathering, order: Order): void {
  ledger.orders.push({ ...order, sentAt: timeOf(order.sentAt) });
}

function noteWish(ledger: Ledger, act: Act): void {
  if (act.kind === "remove") ledger.removed.add(act.id);
  else if (act.kind === "purge") ledger.purged.add(act.queue);
  else if (act.kind === "update") ledger.moved.add(act.id);
}
