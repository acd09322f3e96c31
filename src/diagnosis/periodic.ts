/**
 * Runs the health checks in the background, once for an app's log, alerts and metrics together.
 *
 * A "round" runs when one of these readers asks, at most once in {@link ROUND_MS}. Each reader is
 * identified by its `see` function, which redacts tasks for it.
 *
 * The full check samples tasks, but can still be expensive: workers, nodes and schedules are not
 * sampled, and one task can have megabytes. So the bytes that it reads are rate-limited. While that
 * budget is overdrawn, a round checks only the servers, the Beat and the newest failures, and
 * repeats the other findings. A full check runs regardless if the servers or the Beat change state,
 * or if tasks fail in a new way.
 */
import { pause } from "../base/async/loop.ts";
import { byCause } from "../base/collections/by-cause.ts";
import { hasListeners, publish } from "../base/events/events.ts";
import type { Clock } from "../base/time/clock.ts";
import { leadsHere } from "../beat/beat-view.ts";
import type { BeatDeps } from "../beat/leadership.ts";
import type { RedactTask } from "../broker/why/reason.ts";
import { RepeatedReads } from "../store/repeated-reads.ts";
import { useSmallSamples } from "../store/sampling.ts";
import type { Store } from "../store/store.ts";
import { readFollowed } from "../task/read/followed.ts";
import { whileAvailable } from "./availability.ts";
import { beatStateIn, checkBeat } from "./beat.ts";
import { checkWork, orOutage, problemsIn } from "./diagnose.ts";
import { readEnds } from "./ends.ts";
import { type Finding, INTERNAL, LATELY_MS } from "./finding.ts";
import { checkServers } from "./servers.ts";
import { checkSpace } from "./space.ts";

/** A little less than the period of the alerts, which need a new round each time. */
const ROUND_MS = 9_900;
const LOG_EVERY_MS = 30_000;
/** 50 kB in 10 s. Unused budget is saved up, for the first rounds of an incident. */
const BUDGET = { bytesPerMs: 5, savedMax: 1_000_000 };
/** Everything is checked this often, whatever it costs. */
const PAUSE_MS_MAX = 300_000;
const NEWEST_ENDS = { oldest: 16, newest: 16 };

const SEE_ALL: RedactTask = (task) => task;

/** The findings as each reader may see them. */
type FindingsByReader = ReadonlyMap<RedactTask, Finding[]>;

type FindingsByKey = Map<string | undefined, Finding>;

/** The result of a round. */
interface Round<Findings> {
  readonly findings: Findings;
  /** The number of full checks so far. It stays the same in a round that only repeats findings. */
  readonly check: number;
}

const diagnoses = new WeakMap<Store, WeakMap<Clock, PeriodicDiagnosis>>();

/** The one periodic diagnosis of an app's store. It has no timer, and needs no closing. */
export function periodicDiagnosis(store: Store, clock: Clock): PeriodicDiagnosis {
  const byClock = diagnoses.getOrInsertComputed(store, () => new WeakMap());
  return byClock.getOrInsertComputed(clock, () => new PeriodicDiagnosis(store, clock));
}

/** See {@link periodicDiagnosis}. */
export class PeriodicDiagnosis {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #cachedStore: RepeatedReads;
  readonly #readers = new Set<RedactTask>();
  #round: { readonly found: Promise<Round<FindingsByReader>>; staleAt: number } | undefined;
  #lastFullFindings: FindingsByReader = new Map();
  /** When the budget allows the next full check. */
  #nextCheckAt = Number.NEGATIVE_INFINITY;
  #fullChecks = 0;
  /** The keys of the last round's problems. Those about the servers are also kept as one string. */
  #lastProblemKeys = new Set<string | undefined>();
  #lastServerKeys = "";
  /** A new problem has appeared. Its alert needs a second full check, which skips the budget. */
  #mustConfirm = false;
  /** A full check is due. Stays set if that fails, because its trigger may not be seen again. */
  #mustCheck = false;
  /** When each kind of failure was last seen. */
  readonly #failures = new Map<string, number>();
  #lastRoundAt = 0;
  #alertedTaskIds: readonly string[] = [];

  constructor(store: Store, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
    this.#cachedStore = new RepeatedReads(store);
  }

  /**
   * Everything that needs attention, errors first. Pass the same `see` each time.
   *
   * @throws StoreUnavailableError (`STORE_UNAVAILABLE`)
   */
  async problems(see: RedactTask = SEE_ALL): Promise<Finding[]> {
    return (await this.round(see)).findings;
  }

  /** Like {@link problems}, with the number of the check that has found them. */
  async round(see: RedactTask): Promise<Round<Finding[]>> {
    this.#readers.add(see);
    const last = this.#round;
    const round = last && this.#clock.monotonic() < last.staleAt ? last : this.#beginRound();
    const found = await round.found;
    const findings = found.findings.get(see);
    if (findings) return { ...found, findings };
    // That round began before this reader first asked.
    round.staleAt = Number.NEGATIVE_INFINITY;
    return this.round(see);
  }

  /** Includes the tasks of the open alerts in all samples. Another process may have found them. */
  follow(ids: readonly string[]): void {
    this.#alertedTaskIds = ids;
  }

  /** Like {@link problems}, but an outage of the store is a finding. */
  problemsOrOutage(): Promise<Finding[]> {
    return orOutage(this.#store, this.#clock, this.problems());
  }

  /** Unless this process leads, finds only what a leader cannot report: no Beat, or no store. */
  problemsToReportHere(): Promise<Finding[]> {
    const [store, clock] = [this.#store, this.#clock];
    const find = async () => {
      if (await leadsHere(store)) return this.problemsOrOutage();
      const beat = (await checkBeat(store, () => clock.now())).filter(({ code }) => code);
      return beat.length === 0 ? [] : problemsIn([...(await checkServers(store, clock)), ...beat]);
    };
    return orOutage(store, clock, whileAvailable(store, clock, find()));
  }

  /** Starts a round. Its result is reused until `staleAt`; a failed round is not reused. */
  #beginRound() {
    const beganAt = this.#clock.monotonic();
    const found = whileAvailable(this.#store, this.#clock, this.#runRound());
    const round = { found, staleAt: Number.POSITIVE_INFINITY };
    const keepFor = (ms: number) => () => {
      round.staleAt = beganAt + ms;
    };
    found.then(keepFor(ROUND_MS), keepFor(0));
    this.#round = round;
    return round;
  }

  async #runRound(): Promise<Round<FindingsByReader>> {
    const [store, clock] = [this.#store, this.#clock];
    const now = clock.now();
    const [servers, space] = [await checkServers(store, clock), await checkSpace(store, now)];
    const serverKeys = keysOf(problemsIn([...servers, ...space])).join();
    const haveServersChanged = serverKeys !== this.#lastServerKeys;
    const isWithinBudget = this.#nextCheckAt <= clock.monotonic();
    const hasNewReader = this.#lastFullFindings.size < this.#readers.size;
    this.#mustCheck ||= isWithinBudget || hasNewReader || haveServersChanged || this.#mustConfirm;
    this.#mustCheck ||= await this.#detectNewTrouble(now);
    if (this.#mustCheck) await this.#runFullCheck();
    this.#mustCheck = false;
    this.#lastRoundAt = now;
    const findings = new Map<RedactTask, Finding[]>();
    for (const [see, work] of this.#lastFullFindings)
      findings.set(see, problemsIn([...servers, ...work, ...space]));
    // Keys are the same for all readers.
    const [ofFirstReader = []] = findings.values();
    const hasNewProblem = ofFirstReader.some(({ key }) => !this.#lastProblemKeys.has(key));
    // A round that confirms never asks for another, or changing problems would void the budget.
    this.#mustConfirm = hasNewProblem && !this.#mustConfirm;
    this.#lastProblemKeys = new Set(keysOf(ofFirstReader));
    this.#lastServerKeys = serverKeys;
    return { findings, check: this.#fullChecks };
  }

  async #runFullCheck(): Promise<void> {
    const now = () => this.#clock.now();
    const at = now();
    this.#cachedStore.beginRound();
    // All checks that read through this store now take small samples, which include these tasks.
    useSmallSamples(this.#cachedStore);
    const [lastFindings = []] = this.#lastFullFindings.values();
    const followedIds = [...lastFindings.flatMap(taskToFollow), ...this.#alertedTaskIds];
    await readFollowed(this.#cachedStore, followedIds);
    // The readers make the same reads at the same moments, so the cache makes each only once.
    const checks = [...this.#readers].map(
      async (see) => [see, await checkWork(this.#cachedStore, now, { see, at })] as const,
    );
    this.#lastFullFindings = new Map(await Promise.all(checks));
    this.#fullChecks += 1;
    // Convert the bytes read into waiting time, less the saved-up budget.
    const endedAt = this.#clock.monotonic();
    const from = Math.max(this.#nextCheckAt, endedAt - BUDGET.savedMax / BUDGET.bytesPerMs);
    const costMs = this.#cachedStore.receivedBytes / BUDGET.bytesPerMs;
    this.#nextCheckAt = Math.min(from + costMs, endedAt + PAUSE_MS_MAX);
  }

  /** Whether the Beat's state has changed, or tasks have failed in a new way, which it notes. */
  async #detectNewTrouble(now: number): Promise<boolean> {
    // Overlap with the last round: a failure is stored after its timestamp, from another clock.
    const from = Math.min(now, this.#lastRoundAt) - ROUND_MS;
    const [beat, ends] = await Promise.all([
      checkBeat(this.#store, () => this.#clock.now()),
      readEnds(this.#store, { from, now }, NEWEST_ENDS),
    ]);
    const failures = this.#failures;
    for (const [subject, at] of failures) if (now - at >= LATELY_MS) failures.delete(subject);
    const [reported = []] = this.#lastFullFindings.values();
    const hasNewTrouble =
      beatStateIn(beat) !== beatStateIn(reported) ||
      ends.some(({ subject }) => !failures.has(subject));
    for (const { subject } of ends) failures.set(subject, now);
    return hasNewTrouble;
  }
}

/**
 * The finding's example task, which the next sample must include so that the finding stays stable.
 * Tasks that have ended need not be followed, because they are found through their indexes.
 */
function taskToFollow({ task, dismiss, [INTERNAL]: facts }: Finding): string[] {
  return task === undefined || dismiss !== undefined || facts?.incident ? [] : [task];
}

function keysOf(findings: readonly Finding[]): (string | undefined)[] {
  return findings.map(({ key }) => key);
}

/** Publishes each finding when it appears and when it is gone, until `signal` aborts. */
export async function logFindings(
  diagnosis: PeriodicDiagnosis,
  beat: BeatDeps,
  signal: AbortSignal,
): Promise<void> {
  let logged: FindingsByKey = new Map();
  const handover = await beat.handover?.();
  // If leaders change often, continue the previous leader's interval. Otherwise each new leader
  // would begin by logging all findings again.
  const passedMs = handover?.mayBeShort ? handover.ledMs % LOG_EVERY_MS : 0;
  await pause(beat, LOG_EVERY_MS - passedMs, signal);
  while (!signal.aborted) {
    if (hasListeners("etask:beat:finding"))
      logged = logChanges(logged, await diagnosis.problemsOrOutage());
    await pause(beat, LOG_EVERY_MS, signal);
  }
}

/** Publishes the new findings and the resolved ones, and returns those that are open now. */
function logChanges(logged: FindingsByKey, findings: readonly Finding[]): FindingsByKey {
  const open = new Map(findings.map((finding) => [finding.key, finding]));
  // An outage is logged by the store's driver, and says nothing about the other findings.
  if (open.has("store")) return logged;
  for (const { cause, consequences } of byCause(findings, ({ key }) => key)) {
    if (!logged.has(cause.key)) publishFinding(cause, false);
    for (const each of consequences)
      if (!logged.has(each.key)) publishFinding(each, false, cause.code);
  }
  // A finding that has only moved into an "N more" summary is still open.
  const summarized = new Set(
    findings.flatMap((finding) => finding[INTERNAL]?.summarizedKeys ?? []),
  );
  for (const [key, finding] of logged) {
    if (open.has(key)) continue;
    if (summarized.has(key ?? "")) open.set(key, finding);
    else publishFinding(finding, true);
  }
  return open;
}

function publishFinding(finding: Finding, resolved: boolean, cause?: string): void {
  const { level, check, code, message, advice } = finding;
  publish("etask:beat:finding", {
    severity: level,
    check,
    code,
    finding: message,
    advice,
    resolved,
    ...(cause && { cause }),
  });
}
