/** Checks a run by everything that is known of it: the history, the journals, and what is left. */
import type {
  ClusterInvariant,
  DeployInvariant,
  EventInvariant,
  Finding,
  HookInvariant,
  Invariant,
  ReplaceInvariant,
  RequestInvariant,
  SagaInvariant,
  TerminateInvariant,
} from "../../sim/oracle/finding.ts";
import { Oracle } from "../../sim/oracle/oracle.ts";
import type { PromiseName } from "../../sim/promises/manual.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { LINEAR_PREFIX } from "../actors/store-client.ts";
import { type GroupVerdict, judgeStoreOps, staleAnswers } from "../linear/store-model.ts";
import type { Heard } from "../observer.ts";
import type { Recorded } from "../recorder.ts";
import { checkAcceptances } from "./acceptance-check.ts";
import { eventRows } from "./event-rows.ts";
import type { Evidence, HandlerRun } from "./evidence.ts";
import type { ChaosFinding } from "./finding.ts";
import { IdentityCheck } from "./identity-check.ts";
import { checkKeys } from "./key-check.ts";
import { checkMethods } from "./method-check.ts";
import { RerunCheck } from "./rerun-check.ts";
import { type Tally, tallyOf } from "./tally.ts";
import { TimeCheck } from "./time-check.ts";
import { WatchCheck } from "./watch-check.ts";
import { validateWatch } from "./watch-validators.ts";

/** The data of a run. */
export interface Case {
  readonly history: readonly Recorded[];
  readonly evidence: Evidence;
  /** Converts the machine's wall time to the oracle's. */
  readonly timeOf: (wall: number) => number;
  /** Largest difference between any two clocks. */
  readonly skewMs: number;
  /** Findings from the run itself. */
  readonly findings: readonly Finding[];
  /** Milliseconds until everything had ended; absent if it never did. */
  readonly drainMs?: number;
  /** How long a task waited beside a free slot after the storm. */
  readonly freeMs: number;
  /** Number of tasks' calls to the service that counts them. */
  readonly calls: number;
  /** Calls from agents' methods. */
  readonly methods: readonly Heard[];
  /** Number of keys that were compared with the replayed history at the end. */
  readonly compared: number;
  /** Whether the run waited until retention was over. */
  readonly cleaned: boolean;
  /** The results of checks that need the store. */
  readonly targetRows?: readonly Row[];
}

/** The result for one invariant. */
export interface Row {
  readonly invariant: ChaosFinding["invariant"];
  readonly title: string;
  readonly counts: string;
  readonly findings: readonly ChaosFinding[];
}

/** The result of a run. */
export interface Verdict {
  readonly rows: readonly Row[];
  readonly findings: readonly ChaosFinding[];
}

/** Runs all checks. */
export function judge(run: Case): Verdict {
  const { history, evidence, timeOf, skewMs, targetRows = [] } = run;
  const findings: Finding[] = [...run.findings];
  const oracle = new Oracle(evidence.ledger);
  const identity = new IdentityCheck(oracle.history, evidence.ledger);
  const times = new TimeCheck(evidence.ledger);
  const watches = new WatchCheck(evidence.ledger);
  for (const { revision, events, wall } of history) {
    const [batch, at] = [{ revision, events }, timeOf(wall)];
    identity.before(batch, at);
    const steps = oracle.step(batch, at, skewMs);
    times.step(batch, steps, at, skewMs);
    watches.step(batch, steps);
  }
  const last = history.at(-1)?.revision ?? 0;
  for (const each of evidence.ledger.runs) {
    if (each.fence <= last) oracle.attempts.started(each);
  }
  oracle.collect();
  identity.finish();
  watches.finish();
  for (const check of [oracle, identity, times, watches]) findings.push(...check.findings);
  // A late request may create a task again after its removal; the new one has its own story.
  const again = madeAgain(history);
  const own = evidence.otherwise.filter(({ subject }) => !again.has(subject.replace(/#.*/, "")));
  findings.push(...own);
  findings.push(...evidence.broken.map((what) => finding("I15", "process", what)));
  findings.push(...checkMethods(run.methods, history));
  findings.push(...checkAcceptances(run.methods, history).findings);
  const store = judgeStore(run, findings);
  const tally = tallyOf(history);
  const ofEvents = run.drainMs === undefined ? [] : eventRows(evidence.notes, skewMs);
  const more = [...rerunRows(run), ...ofEvents, ...targetRows];
  return {
    findings: [...findings, ...more.flatMap((row) => row.findings)],
    rows: [...rowsOf(run, tally, store, findings), ...more],
  };
}

function rerunRows(run: Case): Row[] {
  const reruns = new RerunCheck(run.history);
  const keys = checkKeys(run.evidence.keys, reruns.attempts);
  const row = (invariant: Row["invariant"], title: string, counts: string): Row => {
    const all = [...reruns.findings, ...keys.findings];
    return { invariant, title, counts, findings: all.filter((it) => it.invariant === invariant) };
  };
  return [
    row("N1", "old runs start nothing", `new runs after open steps: ${count(reruns.ways) || 0}`),
    row("N2", "new runs wait for old steps", `${n(reruns.laterAttempts)} attempts of later runs`),
    row(
      "N3",
      "one key for each piece of work",
      `${n(keys.pieces)}, ${keys.shared} in two releases`,
    ),
  ];
}

/** The ids of tasks that were created more than once. */
function madeAgain(history: readonly Recorded[]): ReadonlySet<string> {
  const made = new Set<string>();
  const again = new Set<string>();
  for (const event of history.flatMap(({ events }) => events)) {
    const parsed = parseTaskKey(event.key);
    if (event.type === "delete" || parsed?.part !== "spec" || event.entry.version > 1) continue;
    if (made.has(parsed.id)) again.add(parsed.id);
    made.add(parsed.id);
  }
  return again;
}

interface StoreFacts {
  readonly groups: readonly GroupVerdict[];
  readonly batches: number;
  readonly resumed: number;
}

function judgeStore({ history, evidence }: Case, findings: Finding[]): StoreFacts {
  const { ops, sessions } = evidence;
  const values = new Set<string>();
  for (const { events } of history) {
    for (const event of events) {
      if (event.type === "put" && event.key.startsWith(LINEAR_PREFIX)) {
        values.add(`${event.key} ${Buffer.from(event.entry.value).toString()}`);
      }
    }
  }
  const groups = judgeStoreOps(ops, (key, value) => values.has(`${key} ${value}`));
  for (const { group, verdict } of groups) {
    if (verdict !== "no") continue;
    findings.push(finding("I17", group, "no order of its operations explains their answers"));
  }
  for (const what of staleAnswers(ops)) findings.push(finding("I17", "store", what));
  for (const session of sessions) {
    for (const what of validateWatch(session, LINEAR_PREFIX, history)) {
      findings.push(finding("I13", session.process, what));
    }
  }
  const batches = sessions.reduce((sum, session) => sum + session.batches.length, 0);
  const resumed = sessions.filter(
    ({ after, batches: [first] }) =>
      first !== undefined && (first.events[0]?.revision ?? 0) > after,
  ).length;
  return { groups, batches, resumed };
}

/** A finding that does not concern a revision. */
export function finding(invariant: Invariant, subject: string, what: string): Finding {
  return { invariant, revision: 0, subject, what };
}

/** Chaos runs have no operator of nodes, so only the simulation checks these. */
type OperatorInvariant = `A${11 | 12 | 13 | 14 | 15 | 16 | 17 | 18 | 19 | 20 | 21 | 22 | 23}`;

/** The invariants of every run; the others come from {@link Case.targetRows}. */
type CommonInvariant = Exclude<
  Invariant,
  | "C1"
  | `E${number}`
  | `I${19 | 20 | 21}`
  | PromiseName
  | "P1"
  | "P2"
  | "V1"
  | OperatorInvariant
  | SagaInvariant
  | DeployInvariant
  | TerminateInvariant
  | RequestInvariant
  | ClusterInvariant
  | ReplaceInvariant
  | HookInvariant
  | EventInvariant
>;

/** The title of each invariant in the report, and the name of its violations. */
const TITLES: Readonly<Record<CommonInvariant, readonly [title: string, broken?: string]>> = {
  I1: ["nothing lost, nothing twice", "lost or doubled"],
  I2: ["one index key for each state", "wrong"],
  I3: ["legal transitions", "illegal"],
  I4: ["fencing", "taken unduly"],
  I5: ["only holders write", "by others"],
  I6: ["results as returned", "changed"],
  I7: ["one call for each take", "without a take"],
  I9: ["never early", "early"],
  I10: ["each instant once", "missed or doubled"],
  I11: ["only culprits fail as lost", "blamed unduly"],
  I12: ["one task for a key", "taken twice"],
  I13: ["watches show the truth", "untrue"],
  I14: ["nothing left", "left"],
  I15: ["everything ends", "stuck"],
  I16: ["stores alike"],
  I17: ["the store is linearizable", "not explained"],
  I18: ["free places are used", "left free"],
  W1: ["steps begin by their parents", "by others"],
  W2: ["a step is over once", "written again"],
  W3: ["replays are told the same", "otherwise"],
  W4: ["no workflow oversleeps", "asleep"],
  W5: ["only sleepers are woken", "while they ran"],
  W6: ["steps end with their workflow"],
  W7: ["steps stay as long as their workflow", "too short or too long"],
  W8: ["permits within limits", "too many or without need"],
  W9: ["no permit is forgotten", "forgotten"],
  W10: ["starts within limits", "too many"],
  W12: ["what is over starts nothing", "started below an end"],
  W13: ["each row of a query has one task", "wrong"],
  A1: ["one method at once for a task", "unduly"],
  A2: ["no method after its task's end", "too late"],
  A3: ["agents are ended once", "again"],
  A4: ["methods within limits", "too many"],
  A5: ["no method after its result", "again"],
  A6: ["atMostOnce begins once", "twice"],
  A7: ["nothing begins after its expiry", "too late"],
  A8: ["nodes get their tasks in order"],
  A9: ["drained nodes begin nothing"],
  A10: ["no result is thrown away"],
};

function rowsOf(run: Case, tally: Tally, store: StoreFacts, findings: readonly Finding[]): Row[] {
  const accepted = findings.filter(({ invariant }) => invariant === "I5").length;
  return Object.entries(countsOf(run, tally, store, accepted)).map(([name, counts]) => {
    const invariant = name as CommonInvariant;
    const [title, word] = TITLES[invariant];
    const broken = findings.filter((each) => each.invariant === invariant);
    const judged = word === undefined ? counts : `${counts}, ${n(broken.length)} ${word}`;
    return { invariant, title, counts: judged, findings: broken };
  });
}

/**
 * Number of checked items per invariant; `accepted`: stale writes that the store should have
 * refused.
 */
function countsOf(
  run: Case,
  tally: Tally,
  store: StoreFacts,
  accepted: number,
): Readonly<Record<CommonInvariant, string>> {
  const { evidence, methods } = run;
  const { ledger, events } = evidence;
  const { counts: recorded } = checkAcceptances(methods, run.history);
  const beside = methods.filter((method) => method.beside).length;
  const answers = count(ledger.orders.map(({ answer }) => answer.kind));
  const stale = events.get("etask:task:stale") ?? 0;
  const damaged = events.get("etask:record:malformed") ?? 0;
  const overlaps = overlapping(evidence.runs);
  const unfinished = evidence.runs.filter(({ endedAt }) => endedAt === undefined).length;
  const outcomes = ledger.waits.filter(({ outcome }) => /^[a-z]+$/.test(outcome ?? "")).length;
  const seen = ledger.sightings.reduce((sum, sighting) => sum + sighting.seen.length, 0);
  const unknown = evidence.ops.filter(({ end }) => end === undefined).length;
  const undecided = store.groups.filter(({ verdict }) => verdict === "undecided").length;
  const drained = run.drainMs === undefined ? "not" : `${(run.drainMs / 1_000).toFixed(1)} s`;
  return {
    I1: `${n(ledger.orders.length)} orders: ${answers}`,
    I2: `${n(tally.revisions)} revisions, damaged records met ${n(damaged)} times`,
    I3: `${n(tally.steps)} transitions, ${n(tally.ends)} ends`,
    I4: `${n(tally.takes)} attempts, ${n(stale)} stale writes refused, ${n(accepted)} accepted`,
    I5: `${n(tally.ends + tally.reports)} outcomes, reports and logs`,
    I6: `${n(tally.succeeded)} results`,
    I7: `${n(evidence.runs.length)} calls, ${n(unfinished)} cut off, ${n(overlaps)} side by side`,
    I9: `${n(tally.promoted)} made ready, clocks within ${run.skewMs} ms`,
    I10: `${n(tally.ticks)} tasks of schedules`,
    I11: `${n(tally.rescued)} rescues`,
    I12: `${n(tally.claims)} unique keys taken`,
    I13:
      `${n(run.compared)} keys compared, ${n(seen)} changes seen, ${n(outcomes)} waits answered, ` +
      `${n(store.batches)} batches, ${n(store.resumed)} watches resumed`,
    I14: `${run.cleaned ? "everything after retention" : "indexes, hands and leases"} looked for`,
    I15: `${drained} after the storm, ${n(tally.rescued)} rescues`,
    I16: "judged by test/stores/differential",
    I17:
      `${n(evidence.ops.length)} operations in ${n(store.groups.length)} histories, ` +
      `${n(unknown)} of unknown outcome, ${n(undecided)} undecided`,
    I18: `a task waited for ${(run.freeMs / 1_000).toFixed(1)} s beside one at most, afterwards`,
    W1: `${n(tally.children)} tasks that are steps`,
    W2: `${n(tally.remembered)} steps remembered`,
    W3: `${n(evidence.told)} times a handler asked or was told`,
    W4: `${n(tally.sleeps)} times a workflow slept`,
    W5: `${n(tally.sleeps)} times a workflow slept`,
    W6: "judged when all is well, by the simulation",
    W7: `${n(tally.children)} tasks that are steps`,
    W8: `${n(tally.permits)} permits given, ${n(run.calls)} calls of a service that counts them`,
    W9: `${n(tally.permits)} permits given`,
    W10: `${n(run.calls)} calls of a service that counts them`,
    W12: `${n(tally.takes)} attempts`,
    W13: `${n(tally.children)} tasks that are steps`,
    A1: `${n(methods.length)} calls of methods, ${n(beside)} side by side`,
    A2: `${n(tally.absences)} times a task waited for its agent`,
    A3: `${n(tally.endings)} methods ended their agent`,
    A4: `${n(recorded.formats)} calls under a limit`,
    A5: `${n(recorded.stored)} results stored by agents`,
    A6: `${n(recorded.formats)} calls`,
    A7: `${n(recorded.accepted)} calls recorded`,
    A8: "judged without faults, by the simulation",
    A9: "judged by the simulation",
    A10: "judged by the simulation",
  };
}

/**
 * Number of handlers that ran concurrently for one task; the store considers only one of them its
 * holder.
 */
function overlapping(runs: readonly HandlerRun[]): number {
  const byTask = new Map<string, HandlerRun[]>();
  for (const run of runs) byTask.set(run.id, [...(byTask.get(run.id) ?? []), run]);
  let overlaps = 0;
  for (const all of byTask.values()) {
    all.sort((one, other) => one.fence - other.fence);
    for (const [index, run] of all.entries()) {
      const next = all[index + 1];
      if (next && run.endedAt !== undefined && run.endedAt > next.startedAt) overlaps += 1;
    }
  }
  return overlaps;
}

function count(words: readonly string[]): string {
  const counts = new Map<string, number>();
  for (const word of words) counts.set(word, (counts.get(word) ?? 0) + 1);
  return [...counts].map(([word, times]) => `${n(times)} ${word}`).join(", ");
}

function n(number: number): string {
  return number.toLocaleString("en");
}
