/**
 * Runs a fleet: workers and agents with faults of every kind, then a time without faults in which
 * every task must end. Every fourth seed has no faults, and checks the order of calls.
 */
import { isEtaskError } from "../../src/base/errors.ts";
import { prefixRange } from "../../src/store/range.ts";
import { acceptanceIn } from "../../src/task/acceptances.ts";
import { isHeartbeatKey, taskKey } from "../../src/task/keys/keyspace.ts";
import { isFinal } from "../../src/task/records/state.ts";
import { AgentDirectory } from "../../src/tasks/rpc/agent-directory.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { FAULTS, NO_FAULTS } from "../network/faults.ts";
import { Network } from "../network/network.ts";
import type { Finding } from "../oracle/finding.ts";
import { HistoryCheck } from "../oracle/history-check.ts";
import { Actor } from "../world/actor.ts";
import { Incidents, type Victim } from "../world/incidents.ts";
import { Ledger } from "../world/ledger.ts";
import { noteErrors, type Report } from "../world/run.ts";
import { fleetTasks, type Job, SimNode } from "./node.ts";
import { NodeCheck } from "./node-check.ts";
import { Wires } from "./wires.ts";

const BUSY_MS = 30_000;
const PEACE_MS_MAX = 600_000;
const KINDS = [
  "work",
  "work",
  "format",
  "format",
  "reboot",
  "window",
  "timed",
  "plain",
  "any",
  "pay",
];
const ACCIDENTS = [
  "kill",
  "kill",
  "restart",
  "restart",
  "pause",
  "mute",
  "deafen",
  "cut off",
] as const;
const RARE_ACCIDENTS = ["outage", "end a lease", "compact"] as const;
/** Nothing under these prefixes is needed when all tasks have ended. */
const PASSING = ["accepted/", "permit/", "call/", "expected/", "restart/", "unreachable/"];

/** Runs the fleet of a seed and returns its report. */
export async function runFleet(seed: number): Promise<Omit<Report, "plan">> {
  const fleet = new Fleet(seed);
  using _errors = noteErrors(fleet);
  await fleet.run();
  return fleet.report();
}

class Fleet {
  readonly #isCalm: boolean;
  readonly #chance: Chance;
  readonly #trace = new Trace();
  readonly #scheduler: Scheduler;
  readonly #network: Network;
  readonly #wires: Wires;
  readonly #history = new HistoryCheck({ mixed: false });
  readonly #check: NodeCheck;
  readonly #findings: Finding[] = [];
  readonly #producer: Actor;
  readonly #nodes: readonly SimNode[];
  readonly #victims: ReadonlyMap<string, Victim>;
  readonly #incidents: Incidents;
  readonly #ids: string[] = [];

  constructor(seed: number) {
    this.#isCalm = seed % 4 === 0;
    this.#chance = chanceFor(seed, "fleet");
    this.#scheduler = new Scheduler(chanceFor(seed, "order"), this.#trace);
    this.#network = new Network(this.#scheduler, chanceFor(seed, "network"));
    this.#wires = new Wires(this.#scheduler, chanceFor(seed, "wires"));
    this.#check = new NodeCheck(this.#history, this.#scheduler);
    const world = { seed, network: this.#network, wires: this.#wires, check: this.#check };
    const actor = (name: string, role: Actor["role"]) =>
      new Actor(
        {
          ...world,
          ledger: new Ledger(),
          program: ({ clock, random, process }) => ({
            tasks: fleetTasks(clock, process, this.#check),
            opened: ({ store }) =>
              AgentDirectory.of(store, { clock, random, dial: this.#wires.dialFor(process) }),
          }),
        },
        name,
        role,
      );
    const options = {
      concurrency: this.#chance.pick([2, 10]),
      drain: "1s",
      leaseTtl: "3s",
      idle: false,
    } as const;
    const names = ["w1", "w2", "w3"].slice(0, 1 + this.#chance.below(3));
    const workers = names.map((name) => actor(name, { kind: "worker", options, beat: true }));
    const callsMax = () => (this.#isCalm ? 1 : this.#chance.pick([1, 2, 1_000]));
    this.#nodes = ["n1", "n2", "n3"].map((name) => new SimNode(world, name, callsMax()));
    this.#producer = actor("producer", { kind: this.#chance.pick(["producer", "beat"]) });
    this.#victims = new Map([...workers, ...this.#nodes].map((each) => [each.name, each]));
    this.#incidents = new Incidents(this.#network, this.#victims, chanceFor(seed, "incidents"));
    this.#network.storage.listen((batch) => {
      this.#history.step(batch);
      this.#check.step(batch);
    });
  }

  fail(invariant: Finding["invariant"], subject: string, what: string): void {
    this.#findings.push({ invariant, revision: 0, subject, what });
  }

  report(): Omit<Report, "plan"> {
    const { handled: events, now: virtualMs } = this.#scheduler;
    return {
      ...{
        findings: this.#found(),
        trace: this.#trace,
        digest: this.#trace.digest(),
        events,
        virtualMs,
      },
      ...{ revisions: this.#network.storage.revision, faults: this.#network.faults },
      ...{
        tasks: this.#ids.length,
        takes: this.#check.runs.length,
        ends: this.#history.tasks.size - this.#open().length,
      },
    };
  }

  async run(): Promise<void> {
    const chance = this.#chance;
    this.#producer.start();
    for (const each of this.#victims.values()) {
      this.#scheduler.after(chance.pick([0, 0, 0, 8_000]), () => each.start());
    }
    if (this.#isCalm) this.#scheduler.after(500, () => void this.#enqueueInOrder());
    else this.#plan();
    await this.#until(BUSY_MS, () => false);
    this.#scheduler.note("peace");
    this.#network.rates = NO_FAULTS;
    // Requests from before may still arrive.
    await this.#until(BUSY_MS, () => false);
    for (const { name } of this.#nodes) this.#act((app) => app.agents.resume(name));
    await this.#until(PEACE_MS_MAX, () => this.#open().length + this.#left().length === 0);
    if (this.#found().length > 0) return;
    for (const id of this.#open()) {
      this.fail(
        "I15",
        id,
        `it does not end: ${JSON.stringify(this.#history.tasks.get(id)?.state)}`,
      );
    }
    for (const key of this.#left()) this.fail("I14", key, "it is left");
    this.#judgeResults();
    if (this.#isCalm) this.#judgeOrder();
  }

  #plan(): void {
    const chance = this.#chance;
    const at = (act: () => void) =>
      this.#scheduler.after(chance.between(500, BUSY_MS - 5_000), act);
    const rates = FAULTS.filter(() => chance.happens(0.25)).map((fault) => [
      fault,
      chance.between(0, 0.04),
    ]);
    this.#network.rates = { ...NO_FAULTS, ...Object.fromEntries(rates) };
    for (let count = 10 + chance.below(25); count > 0; count -= 1) {
      at(() => this.#act((app) => this.#enqueue(app, chance.pick(KINDS), this.#job())));
    }
    for (let count = chance.below(10); count > 0; count -= 1) at(() => this.#befall());
    for (let count = chance.below(5); count > 0; count -= 1) {
      const grace = chance.pick([0, 3_000]);
      at(() =>
        this.#act((app) =>
          app.tasks.cancel(chance.pick(["none", ...this.#ids.slice(-6)]), { grace }),
        ),
      );
    }
    for (let count = chance.below(3); count > 0; count -= 1) {
      const { name } = chance.pick(this.#nodes);
      at(() =>
        this.#act((app) => app.agents[chance.pick(["drain", "drain", "resume"] as const)](name)),
      );
    }
  }

  #befall(): void {
    const chance = this.#chance;
    const ms = chance.pick([200, 2_000, 6_000, 28_000]);
    const { address, name } = chance.pick(this.#nodes);
    if (chance.happens(0.25)) {
      const kind = chance.pick(["silence", "reset"] as const);
      this.#scheduler.note(`incident: ${kind} ${name} ${ms}`);
      this.#network.count(kind);
      this.#wires[kind](address, ms);
      return;
    }
    const kind = chance.happens(0.2) ? chance.pick(RARE_ACCIDENTS) : chance.pick(ACCIDENTS);
    const actor = chance.pick([...this.#victims.keys()]);
    this.#incidents.happen({ kind, actor, ms, at: this.#scheduler.now });
  }

  #job(): Job {
    const chance = this.#chance;
    const [node, ms] = [chance.pick(this.#nodes).name, chance.pick([0, 20, 400, 3_000, 9_000])];
    return { node, ms, isRough: chance.happens(0.3), fails: chance.happens(0.1) };
  }

  async #enqueue(app: NonNullable<Actor["app"]>, kind: string, job: Job): Promise<void> {
    const id = `${kind}-${job.node}-${this.#ids.length}`;
    this.#ids.push(id);
    await app.enqueue(kind, job, { id });
  }

  async #enqueueInOrder(): Promise<void> {
    const { app, clock } = this.#producer;
    for (let count = 0; count < 30 && app; count += 1) {
      await this.#enqueue(app, "plain", { ...this.#job(), ms: this.#chance.pick([0, 3, 20, 400]) });
      await clock?.sleep(this.#chance.pick([0, 0, 5, 100, 900]));
    }
  }

  #act(act: (app: NonNullable<Actor["app"]>) => Promise<unknown>): void {
    const { app } = this.#producer;
    if (!app) return;
    act(app).catch(
      (error: unknown) => isEtaskError(error) || this.fail("I15", "producer", String(error)),
    );
  }

  /** A result whose agent has lived on is that of its task, or in its history. */
  #judgeResults(): void {
    const last = new Map(this.#check.runs.map((run) => [run.id, run]));
    for (const { id, end, life } of last.values()) {
      if (end !== "returned" || life.dead || /^(pay|any|reboot)/.test(id)) continue;
      const progress = this.#network.storage.get(taskKey(id, "progress"));
      const isKept = Buffer.from(progress?.value ?? []).includes('"late"');
      if (isKept || this.#history.tasks.get(id)?.state?.state === "succeeded") continue;
      this.fail("A10", id, "its result is thrown away");
    }
  }

  #judgeOrder(): void {
    for (const { name } of this.#nodes) {
      const ofNode = (ids: readonly string[]) => ids.filter((id) => id.includes(name)).join();
      const [asked, begun] = [ofNode(this.#ids), ofNode(this.#check.runs.map(({ id }) => id))];
      if (asked !== begun) this.fail("A8", name, `it began ${begun}`);
    }
  }

  #found(): Finding[] {
    return [...this.#history.findings, ...this.#check.findings, ...this.#findings];
  }

  #open(): string[] {
    const tasks = [...this.#history.tasks];
    return tasks.flatMap(([id, { spec, state }]) =>
      spec && !(state && isFinal(state.state)) ? [id] : [],
    );
  }

  /** The record of a lost call stays for a day, in case its result comes. */
  #left(): string[] {
    const entries = PASSING.flatMap(
      (prefix) => this.#network.storage.range(prefixRange(prefix), {}).entries,
    );
    const left = entries.filter((entry) => acceptanceIn(entry)?.record.end?.is !== "lost");
    return left.map(({ key }) => key).filter((key) => !isHeartbeatKey(key));
  }

  async #until(ms: number, holds: () => boolean): Promise<void> {
    const end = this.#scheduler.now + ms;
    const isOver = () => this.#found().length > 0;
    while (this.#scheduler.now < end && !isOver() && !holds()) {
      await this.#scheduler.run(Math.min(end, this.#scheduler.now + 500), isOver);
    }
  }
}
