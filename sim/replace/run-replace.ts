/**
 * Runs a world in which producers edit posts with `unique.replace`, under faults. Then the faults
 * stop, every task must end, and the store's history must keep the rules U1 to U3.
 */
import { prefixRange } from "../../src/store/range.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { defineTask } from "../../src/task/define/task.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import { chanceFor } from "../engine/chance.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { FAULTS, NO_FAULTS } from "../network/faults.ts";
import { Network } from "../network/network.ts";
import type { Finding, Invariant } from "../oracle/finding.ts";
import { restoresOf, type WorldOptions } from "../restores/plan.ts";
import { Restores } from "../restores/restores.ts";
import { Actor, type Role, type SimLife } from "../world/actor.ts";
import { Incidents } from "../world/incidents.ts";
import { Ledger } from "../world/ledger.ts";
import { measuresOf, noteErrors, type Report } from "../world/run.ts";

const CALLS_MS = 6_000;
const WAIT_MS_MAX = 300_000;
const ACCIDENTS = ["kill", "restart", "pause", "mute", "deafen", "outage", "compact"] as const;
const WORKER: Role = {
  kind: "worker",
  options: { concurrency: 5, drain: "1s", leaseTtl: "6s", idle: false },
  beat: true,
};

/** What a handler does: it ignores a cancel, obeys it, or is a workflow with an undo. */
interface Post {
  readonly how: "deaf" | "obeys" | "undoes" | "fails to undo";
  readonly ms: number;
}

/** A task with the revisions of its creation and of its last state. */
interface Held {
  readonly spec: SpecRecord;
  readonly state: StateRecord | undefined;
  readonly createdAt: number;
  readonly endedAt: number;
}

type Fail = (invariant: Invariant, subject: string, what: string) => void;

/** Runs the world of a seed and returns its report. Odd seeds have faults. */
export async function runReplace(
  seed: number,
  options: WorldOptions = {},
): Promise<Omit<Report, "plan">> {
  const scheduler = new Scheduler(chanceFor(seed, "order"), new Trace());
  const network = new Network(scheduler, chanceFor(seed, "network"));
  const findings: Finding[] = [];
  const fail: Fail = (invariant, subject, what) =>
    void findings.push({ invariant, revision: 0, subject, what });
  using _errors = noteErrors({ fail });
  const starts = new Map<string, number>();
  const began = (id: string) => starts.set(id, starts.get(id) ?? network.storage.revision);
  const program = (life: SimLife) => ({ tasks: [publishTask(life, began)], opened: () => {} });
  const actor = (name: string, role: Role) =>
    new Actor({ seed, network, ledger: new Ledger(), program }, name, role);
  const producers = ["p1", "p2"].map((name) => actor(name, { kind: "producer" }));
  const actors = [...producers, actor("w1", WORKER), actor("w2", WORKER)];
  if (options.restores) {
    const world = { seed, network, victims: () => actors, fail };
    new Restores(world, restoresOf(seed, { from: 500, until: CALLS_MS, mayRepeat: true }));
  }
  for (const each of actors) each.start();
  planCalls(seed, scheduler, producers);
  if (seed % 2 === 1) planFaults(seed, network, actors);
  await scheduler.run(CALLS_MS + 4_000, () => false);
  network.rates = NO_FAULTS;
  await network.restores?.expectRescued(() => findings.length > 0);
  const open = () => tasksIn(network).filter(({ state }) => !state || !isFinal(state.state));
  while (open().length > 0 && scheduler.now < WAIT_MS_MAX) {
    await scheduler.run(scheduler.now + 500, () => false);
  }
  for (const { spec } of open()) fail("I15", spec.id, "it does not end");
  const tasks = tasksIn(network);
  for (const key of ["a", "b"]) {
    check(
      tasks.filter(({ spec }) => spec.replace?.key === key),
      starts,
      fail,
    );
  }
  const counts = { tasks: tasks.length, takes: starts.size, ends: tasks.length };
  return { ...measuresOf(scheduler, network, findings), played: new Map(), ...counts };
}

function publishTask({ clock, process }: SimLife, began: (id: string) => void) {
  const pause = (ms: number) => new Promise<void>((resolve) => clock.after(ms, resolve));
  const run = async ({ how, ms }: Post, ctx: TaskContext) => {
    if (!process.link?.isLost(ctx.fence)) began(ctx.id);
    if (how === "deaf" || how === "obeys") {
      using _handler = process.link?.handles(ctx);
      await pause(ms);
      if (how === "obeys") ctx.signal.throwIfAborted();
      return;
    }
    const undo = async () => {
      await pause(ms);
      if (how === "fails to undo") throw new Error("The slot is gone.");
    };
    await ctx.step("reserve", () => 1, { undo });
    await ctx.sleep("wait", ms);
  };
  return defineTask({ name: "publish", run });
}

function planCalls(seed: number, scheduler: Scheduler, producers: readonly Actor[]): void {
  const chance = chanceFor(seed, "calls");
  for (let call = 0; call < 24; call += 1) {
    const how = chance.pick(["deaf", "obeys", "obeys", "undoes", "fails to undo"] as const);
    const post: Post = { how, ms: chance.pick([20, 400, 1_500]) };
    const unique = { key: chance.pick(["a", "b"]), replace: true };
    const options = { id: `post-${call}`, unique, in: chance.pick([0, 0, 0, 2_000]) };
    // Calls come in bursts, so that they compete. Some are repeated later, or cancelled.
    const at = 500 * chance.below(CALLS_MS / 500) + 500;
    for (const delay of chance.happens(0.2) ? [0, 900] : [0]) {
      const producer = chance.pick(producers);
      const enqueue = () => producer.app?.tasks.enqueue("publish", post, options);
      scheduler.after(at + delay, () => void enqueue()?.catch(() => {}));
    }
    const cancel = () => producers[0]?.app?.tasks.cancel(options.id);
    if (chance.happens(0.1)) scheduler.after(at + 200, () => void cancel()?.catch(() => {}));
  }
}

function planFaults(seed: number, network: Network, actors: readonly Actor[]): void {
  const { scheduler } = network;
  const chance = chanceFor(seed, "faults");
  const rates = FAULTS.filter(() => chance.happens(0.3)).map((each) => [
    each,
    chance.between(0, 0.05),
  ]);
  network.rates = { ...NO_FAULTS, ...Object.fromEntries(rates) };
  const victims = new Map(actors.map((each) => [each.name, each]));
  const incidents = new Incidents(network, victims, chanceFor(seed, "incidents"));
  for (let count = chance.below(5); count > 0; count -= 1) {
    const ms = chance.pick([200, 2_000, 7_000]);
    const incident = { kind: chance.pick(ACCIDENTS), actor: chance.pick(actors).name, ms };
    const at = chance.between(200, CALLS_MS);
    scheduler.after(at, () => incidents.happen({ ...incident, at: scheduler.now }));
  }
}

/** All tasks, in the order of their creation. */
function tasksIn({ storage }: Network): Held[] {
  const { entries } = storage.range(prefixRange("task/"), {});
  const read = (value: Uint8Array) => JSON.parse(Buffer.from(value).toString());
  const tasks = entries
    .filter(({ key }) => key.endsWith("#spec"))
    .map(({ key, value, createRevision }) => {
      const state = entries.find((other) => other.key === key.replace(/#spec$/, "#state"));
      const times = { createdAt: createRevision, endedAt: state?.modRevision ?? Infinity };
      return { spec: read(value), state: state && read(state.value), ...times };
    });
  return tasks.sort((a, b) => a.createdAt - b.createdAt);
}

/** Checks the tasks of one key. */
function check(tasks: readonly Held[], starts: ReadonlyMap<string, number>, fail: Fail): void {
  const mayBeOut = ({ state }: Held) =>
    state?.state === "succeeded" || state?.error?.code === "UNDO_FAILED" || state?.cancel?.forced;
  for (const [index, { spec, state, createdAt }] of tasks.entries()) {
    const start = starts.get(spec.id);
    const earlier = tasks.slice(0, index).filter(({ endedAt }) => endedAt >= createdAt);
    for (const other of earlier) {
      if (start === undefined) break;
      if (other.endedAt > start) fail("U1", spec.id, `it began before ${other.spec.id} had ended`);
      else if (mayBeOut(other)) fail("U2", spec.id, `it began, but ${other.spec.id} may be out`);
    }
    const isRefused = state?.error?.code === "REPLACED_TOO_LATE";
    if (isRefused && !tasks.slice(0, index).some(mayBeOut)) {
      fail("U3", spec.id, "it failed, although no earlier task can have done the work");
    }
    if (index === tasks.length - 1 && state?.cancel?.reason?.startsWith("Replaced")) {
      fail("U3", spec.id, "the last task of its key was replaced");
    }
  }
}
