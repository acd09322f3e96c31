import { mkdir, rm, writeFile } from "node:fs/promises";
import { availableParallelism, release, version } from "node:os";
import { join } from "node:path";
import { freePort } from "../scripts/etcd.mjs";
import { chanceFor } from "../sim/engine/chance.ts";
import { EPOCH_MS } from "../sim/engine/life-clock.ts";
import { closeWorkflows, EVENTS_QUEUE } from "../sim/events/tasks.ts";
import type { Finding } from "../sim/oracle/finding.ts";
import { HistoryCheck } from "../sim/oracle/history-check.ts";
import { StartCheck } from "../sim/oracle/start-check.ts";
import { createApp } from "../src/app/app.ts";
import { systemClock } from "../src/base/time/clock.ts";
import { VERSION } from "../src/base/version.ts";
import type { Store } from "../src/store/store.ts";
import { REQUESTS_RANGE } from "../src/task/keys/request-keys.ts";
import { currentState } from "../src/task/records/current.ts";
import { isFinal } from "../src/task/records/state.ts";
import { useThirdLayout } from "../test/support/first-layout.ts";
import { Actor } from "./actors/actor.ts";
import { type CastSize, castOf } from "./actors/cast.ts";
import { QUEUES } from "./actors/producer.ts";
import { agentFaults } from "./agent-faults.ts";
import { Observer } from "./observer.ts";
import { gather } from "./oracle/evidence.ts";
import { finding, judge, type Verdict } from "./oracle/judge.ts";
import { compareListsNow, listRows } from "./oracle/list-rows.ts";
import { compareStore, leftovers } from "./oracle/remains.ts";
import { storyOf } from "./oracle/story.ts";
import { processFaults } from "./process-faults.ts";
import { isDamaged, recordFaults } from "./record-faults.ts";
import { Recorder } from "./recorder.ts";
import { type Happened, Storm } from "./storm.ts";
import type { Fault, Target } from "./targets/target.ts";
import { UPGRADE_STORM_MS, Upgrade } from "./upgrade.ts";

/** The options of a run. */
export interface RunOptions {
  readonly seed: number;
  readonly stormMs: number;
  readonly cast: CastSize;
  /** Wait until retention is over, to check that nothing is left. */
  readonly clean: boolean;
  /** The folder for journals, history and report; created if missing. */
  readonly directory: string;
  readonly say: (line: string) => void;
  /** The compiled program of the actors. */
  readonly program: URL;
  /** An older version that some of them run until the faults are over. */
  readonly older?: URL;
  /** Which ones: every second process (the default), the agents, or all but the agents. */
  readonly olderPart?: "half" | "agents" | "others";
  /** Begin in layout 3, and go on with a deploy and `etask store upgrade` under further faults. */
  readonly upgrade?: boolean;
}

/** The result of a run. */
export interface Report {
  readonly verdict: Verdict;
  readonly faults: readonly Happened[];
  readonly lives: number;
  readonly acts: number;
  /** Faults that were impossible here, with the reasons. */
  readonly leftOut: readonly string[];
  /** The last events about the subjects of the first findings. */
  readonly stories: ReadonlyMap<string, readonly string[]>;
}

const START_MS_MAX = 90_000;
const QUIET_MS_MAX = 90_000;
/** If nothing ends within this time, the remaining tasks are stuck. */
const DRAIN_MS_MAX = 120_000;
const SETTLE_MS_MAX = 30_000;
/** The longest lease of a process, renewed by a restarted server. */
const LEASES_MS_MAX = 60_000;
const CLEAN_MS_MAX = 300_000;
const STOP_MS_MAX = 60_000;
const LOOK_MS = 200;
/**
 * The ports of agents, outside of the range for outgoing connections and different for each run.
 */
const PORTS = 21_000 + 10 * (process.pid % 1_000);
const STORIES_MAX = 3;

/** Makes one run on a target that the caller opens and closes. */
export async function runChaos(target: Target, options: RunOptions): Promise<Report> {
  await mkdir(options.directory, { recursive: true });
  const store = await target.openDirect();
  const run = new Run(target, store, options);
  try {
    return await run.run();
  } finally {
    await run.end();
    await store.close();
  }
}

class Run {
  readonly #target: Target;
  readonly #store: Store;
  readonly #options: RunOptions;
  readonly #recorder: Recorder;
  readonly #findings: Finding[] = [];
  readonly #actors: Actor[] = [];
  readonly #observer = new Observer((life) =>
    this.#actors.some((actor) => life.startsWith(`${actor.name}.`) && actor.dazed),
  );
  /** Follows the tasks as recorded. */
  readonly #tasks: HistoryCheck;
  /** The same, for what could start. */
  readonly #starts: StartCheck;
  /** When the faults were over. */
  #calmAt = 0;
  #upgrade: Upgrade | undefined;

  constructor(target: Target, store: Store, options: RunOptions) {
    this.#target = target;
    this.#tasks = new HistoryCheck();
    this.#store = store;
    this.#options = options;
    this.#recorder = new Recorder(store);
    this.#starts = new StartCheck(this.#tasks);
    this.#recorder.follow((recorded) => {
      this.#starts.step(recorded, this.#tasks.step(recorded), recorded.wall);
      this.#upgrade?.observe(recorded);
    });
  }

  async run(): Promise<Report> {
    const { seed, stormMs, say } = this.#options;
    const wallOffset = systemClock.now() - systemClock.monotonic();
    await this.#start();
    const recorder = this.#recorder;
    const storm = new Storm({ actors: this.#actors, recorder }, { seed, say });
    await this.#rage(storm, this.#injectors(recordFaults(this.#store)), stormMs);
    if (this.#options.upgrade) await this.#upgradeIn(storm);
    this.#calmAt = systemClock.monotonic();
    const drainMs = await this.#drain();
    this.#tell(drainMs === undefined ? "not everything has ended" : "everything has ended");
    const lists = await compareListsNow(this.#store, seed);
    const cleaned = this.#options.clean && drainMs !== undefined;
    if (cleaned) await this.#clean();
    await this.#stop();
    this.#tell("every process has stopped");
    await this.#lookAround(cleaned, drainMs !== undefined);
    this.#tell("nothing is left, or it stays");
    const compared = await this.#compare();
    const timeOf = (wall: number) => wall - EPOCH_MS;
    const evidence = gather(this.#options.directory, (at) => timeOf(at + wallOffset));
    for (const { name, accidents } of this.#actors) {
      for (const accident of accidents) this.#find("I15", name, accident);
    }
    if (this.#options.upgrade && evidence.notes.length === 0) {
      this.#find("I15", "upgrade", "no process has used events or digests after it");
    }
    const skewMs = skewOf(storm.happened);
    this.#findings.push(...this.#observer.findings(skewMs));
    const verdict = judge({
      ...{ history: recorder.history, evidence, timeOf, compared, cleaned },
      ...(drainMs === undefined ? {} : { drainMs }),
      ...{ skewMs, calls: this.#observer.calls, methods: this.#observer.methods },
      freeMs: this.#starts.longestMs,
      findings: this.#findings,
      targetRows: [...listRows(recorder.history, lists), ...((await this.#target.check?.()) ?? [])],
    });
    const lives = this.#actors.reduce((sum, actor) => sum + actor.lives, 0);
    await this.#keep(storm.happened, verdict);
    const subjects = new Set(verdict.findings.map(({ subject }) => subject));
    const stories = new Map(
      [...subjects]
        .slice(0, STORIES_MAX)
        .map((subject) => [subject, storyOf(subject, recorder.history, storm.begunAt)]),
    );
    const { leftOut } = this.#target;
    return { verdict, faults: storm.happened, lives, acts: evidence.acts, leftOut, stories };
  }

  #injectors(ofRecords: readonly Fault[]): Fault[][] {
    const moving = chanceFor(this.#options.seed, "clocks").happens(0.5);
    const allowed = ({ kind }: Fault) => moving || kind !== "clock moved";
    const agents = this.#actors.filter(({ role }) => role.kind === "agent");
    const others = this.#actors.filter((actor) => !agents.includes(actor));
    const [even, odd] = [0, 1].map((rest) =>
      processFaults(others.filter((_, index) => index % 2 === rest)),
    );
    return [
      [...(even ?? []), ...ofRecords],
      odd ?? [],
      [...agentFaults(agents, this.#target), ...processFaults(agents)],
      ...this.#target.injectors,
    ].map((faults) => faults.filter(allowed));
  }

  async #upgradeIn(storm: Storm): Promise<void> {
    const { program, directory, say } = this.#options;
    await this.#deploy();
    const ready = Promise.all(this.#actors.map((actor) => actor.ready()));
    await this.#within(START_MS_MAX, "processes do not start", ready);
    const url = await this.#target.urlFor("upgrader", { kind: "producer" });
    using upgrade = new Upgrade({ program, url, store: this.#store, directory, say });
    this.#upgrade = upgrade;
    const upgraded = upgrade.run().then((isDone) => {
      if (!isDone) this.#find("I15", "upgrade", `it has failed ${upgrade.runs} times`);
    });
    await this.#rage(storm, this.#injectors([]), UPGRADE_STORM_MS);
    await this.#within(START_MS_MAX, "the upgrade does not end", upgraded);
    if (upgrade.kills === 0) this.#find("I15", "upgrade", "it was never interrupted");
  }

  /** Lets every process run the current version. */
  async #deploy(): Promise<void> {
    await Promise.all(this.#actors.map((actor) => actor.upgrade(this.#options.program)));
    for (const actor of this.#actors) actor.start();
  }

  /**
   * Waits for the end of the faults while an operator works: a restarted process becomes ready only
   * when the store has space again.
   */
  async #rage(storm: Storm, injectors: readonly Fault[][], ms: number): Promise<void> {
    const raging = storm.rage(injectors, ms);
    let over = false;
    const end = () => {
      over = true;
    };
    raging.then(end, end);
    await systemClock.sleep(ms);
    while (!over) {
      // Members may be away until their faults are repaired.
      await this.#target.maintain(this.#recorder.position).catch(() => {});
      await systemClock.sleep(LOOK_MS);
    }
    await raging;
    await this.#target.maintain(this.#recorder.position);
  }

  #tell(what: string): void {
    const seconds = ((systemClock.monotonic() - this.#calmAt) / 1_000).toFixed(1);
    this.#options.say(`${seconds} s after the storm: ${what}`);
  }

  /** Ends all processes, however the run ended. */
  async end(): Promise<void> {
    await Promise.all(this.#actors.map((actor) => actor[Symbol.asyncDispose]()));
    await this.#observer[Symbol.asyncDispose]();
    await this.#recorder.stop();
  }

  #find(invariant: Finding["invariant"], subject: string, what: string): void {
    this.#findings.push(finding(invariant, subject, what));
  }

  async #start(): Promise<void> {
    const { seed, directory, cast, program: newest, older = newest } = this.#options;
    const { olderPart = "half" } = this.#options;
    if (older !== newest || this.#options.upgrade) await useThirdLayout(this.#store);
    const parts = castOf(cast, chanceFor(seed, "cast"));
    const service = await this.#observer.listen();
    for (const [index, { name, role }] of parts.entries()) {
      const store = await this.#target.urlFor(name, role);
      const isAgent = role.kind === "agent";
      const isOlder = { half: index % 2 === 1, agents: isAgent, others: !isAgent }[olderPart];
      const program = isOlder ? older : newest;
      const port = await freePort(PORTS + index);
      const options = { name, index, role, store, directory, seed, program, service, port };
      this.#actors.push(new Actor(options));
    }
    for (const actor of this.#actors) actor.start();
    await this.#within(
      START_MS_MAX,
      "processes do not start",
      Promise.all(this.#actors.map((actor) => actor.ready())),
    );
  }

  /** Resolves to the time until everything had ended; `undefined` if it does not. */
  async #drain(): Promise<number | undefined> {
    await this.#deploy();
    const quiet = this.#actors.map(async (actor) => {
      await actor.ready();
      await actor.quiet();
    });
    if (!(await this.#within(QUIET_MS_MAX, "calls do not return", Promise.all(quiet)))) return;
    this.#tell("every call has returned");
    await this.#within(START_MS_MAX, "the queues are not opened", this.#openUp());
    await this.#gone(() => this.#requests());
    for (const id of await this.#stuck()) this.#find("I15", id, "it does not end");
    const settled = Promise.all(this.#actors.map((actor) => actor.settled()));
    await this.#within(SETTLE_MS_MAX, "waits for ends are not answered", settled);
    return this.#open().length > 0 ? undefined : systemClock.monotonic() - this.#calmAt;
  }

  /** The calls of committed transactions that nobody has carried out yet. */
  async #requests(): Promise<string[]> {
    const { entries } = await this.#store.range(REQUESTS_RANGE);
    return entries.map(({ key }) => key).filter((key) => !isDamaged(key));
  }

  /** Waits until everything has ended, however slow the machine is. Resolves to what is stuck. */
  async #stuck(): Promise<readonly string[]> {
    await using app = await createApp({ store: this.#store, logger: false });
    await this.#recorder.caughtUp(START_MS_MAX);
    let open = new Set(this.#open());
    let endedAt = systemClock.monotonic();
    while (open.size > 0 && systemClock.monotonic() - endedAt < DRAIN_MS_MAX) {
      if (this.#hasEventTasks(open)) await closeWorkflows(app);
      await systemClock.sleep(LOOK_MS);
      this.#lookAtTargets();
      const left = new Set(this.#open());
      if ([...open].some((id) => !left.has(id))) endedAt = systemClock.monotonic();
      open = left;
    }
    return [...open];
  }

  #hasEventTasks(ids: ReadonlySet<string>): boolean {
    return ids.values().some((id) => this.#tasks.tasks.get(id)?.spec?.queue === EVENTS_QUEUE);
  }

  /**
   * Looks for tasks that wait beside a free slot. A worker that was killed seems to have some until
   * its lease ends, and a lost watch event is repaired when its shard is read again: both take up
   * to a minute.
   */
  #lookAtTargets(): void {
    const moment = { at: systemClock.now(), lives: () => true, zombies: [] };
    this.#findings.push(...this.#starts.late({ ...moment, slackMs: LEASES_MS_MAX }));
  }

  /**
   * Resumes all queues, resets their settings and those of limits, and removes all schedules, which
   * would create tasks for ever.
   */
  async #openUp(): Promise<void> {
    const app = await createApp({ store: this.#store, logger: false });
    for (const queue of QUEUES) {
      await app.queues.resume(queue);
      await app.queues.set(queue, { order: null, concurrency: null, keep: null });
    }
    for (const { limit } of (await app.limits.list()).items) await app.limits.remove(limit);
    const { items: schedules } = await app.schedules.list();
    for (const { name } of schedules) await app.schedules.remove(name);
    await app.close();
    await this.#recorder.caughtUp(START_MS_MAX);
  }

  /** Waits until the Beat has removed all ended tasks. */
  async #clean(): Promise<void> {
    await this.#gone(() => leftovers(this.#store, "swept"), CLEAN_MS_MAX);
  }

  /**
   * Stops every process; one worker and the agents come last, because they clean up after the
   * others.
   */
  async #stop(): Promise<void> {
    const worker = this.#actors.find(({ role }) => role.kind === "worker");
    const isLast = (actor: Actor) => actor === worker || actor.role.kind === "agent";
    const stop = (last: boolean) =>
      Promise.all(this.#actors.filter((actor) => isLast(actor) === last).map((it) => it.stop()));
    await this.#within(STOP_MS_MAX, "processes do not stop", stop(false));
    await this.#gone(() => leftovers(this.#store, "ended"));
    await this.#within(STOP_MS_MAX, "the last ones do not stop", stop(true));
  }

  /** Waits until nothing is left or time is up; resolves to the rest. */
  async #gone(
    left: () => Promise<readonly string[]>,
    // The leases of killed processes expire by themselves.
    ms = LEASES_MS_MAX,
  ): Promise<readonly string[]> {
    const until = systemClock.monotonic() + ms;
    for (;;) {
      const found = await left();
      if (found.length === 0 || systemClock.monotonic() > until) return found;
      await systemClock.sleep(LOOK_MS);
    }
  }

  /** Looks for keys that should no longer exist. */
  async #lookAround(cleaned: boolean, drained: boolean): Promise<void> {
    if (!drained) return;
    const left = await this.#gone(async () => [
      ...(await leftovers(this.#store, cleaned ? "cleaned" : "stopped")),
      ...(await this.#target.leases()).map((lease) => `lease ${lease}`),
    ]);
    for (const key of left) this.#find("I14", key, "it is left");
  }

  /** Compares the store's content with the recorded history; returns the number of keys. */
  async #compare(): Promise<number> {
    const recorder = this.#recorder;
    if (!(await recorder.caughtUp(START_MS_MAX))) {
      this.#find("I13", "recorder", `it did not keep up: ${recorder.failure ?? "too slow"}`);
      return 0;
    }
    const { keys, differences } = await compareStore(this.#store, recorder.history);
    for (const { key, what } of differences) this.#find("I13", key, what);
    return keys;
  }

  #open(): string[] {
    return [...this.#tasks.tasks]
      .filter(([, { spec, state }]) => spec && !isFinal(currentState(spec, state).state))
      .map(([id]) => id);
  }

  async #within(ms: number, what: string, promise: Promise<unknown>): Promise<boolean> {
    const ending = new AbortController();
    const late = systemClock.sleep(ms, ending.signal).then(
      () => false,
      () => true,
    );
    const done = await Promise.race([promise.then(() => true), late]);
    ending.abort();
    if (!done) this.#find("I15", "run", `${what} within ${ms} ms`);
    return done;
  }

  async #keep(faults: readonly Happened[], verdict: Verdict): Promise<void> {
    const { directory, seed } = this.#options;
    const history = this.#recorder.history.map((recorded) => JSON.stringify(recorded, readable));
    await writeFile(join(directory, "history.jsonl"), `${history.join("\n")}\n`);
    const machine = `${version()} ${release()}, ${availableParallelism()} cores`;
    const versions = { etask: VERSION, node: process.version, machine };
    const summary = { seed, place: this.#target.title, ...versions, faults, verdict };
    await writeFile(join(directory, "run.json"), `${JSON.stringify(summary, undefined, 2)}\n`);
  }
}

/** Shows values as text, so that the history can be read and searched. */
function readable(this: Readonly<Record<string, unknown>>, key: string, value: unknown): unknown {
  // `JSON.stringify` has already converted a buffer to a list of numbers, so this reads the
  // original.
  const given = this[key];
  return given instanceof Uint8Array ? Buffer.from(given).toString() : value;
}

function skewOf(faults: readonly Happened[]): number {
  const moved = faults.filter(({ kind }) => kind === "clock moved");
  // Only one clock is changed at a time, but another one may still be returning.
  return moved.length === 0 ? 0 : 40_000;
}

/** Deletes the files of a run. */
export async function discard(directory: string): Promise<void> {
  await rm(directory, { recursive: true, force: true });
}
