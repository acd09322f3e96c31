/** Runs a world of many workers on a store that answers promptly. */
import { StoreError } from "../../src/store/store-errors.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { chanceFor } from "../engine/chance.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { restoresOf, type WorldOptions } from "../restores/plan.ts";
import { Restores } from "../restores/restores.ts";
import { Actor, type SimLife } from "../world/actor.ts";
import { Ledger } from "../world/ledger.ts";
import type { Role } from "../world/plan-data.ts";
import { measuresOf, noteErrors, type Report } from "../world/run.ts";
import { checkBacklog } from "./backlog-check.ts";
import { checkHandovers } from "./handover-check.ts";
import { Journal } from "./journal.ts";
import { Member } from "./member.ts";
import { createPromptNetwork, PRODUCER } from "./network.ts";
import { type ClusterPlan, type Outage, SETUP_MS } from "./plan.ts";
import { clusterPlanOf } from "./random-plan.ts";
import { checkSlots } from "./slot-check.ts";
import { defineTypes } from "./tasks.ts";

/** Runs the world of a seed and returns its report. */
export function runCluster(
  seed: number,
  options: WorldOptions = {},
): Promise<Omit<Report, "plan">> {
  const plan = clusterPlanOf(seed);
  if (!options.restores) return runClusterPlan(plan);
  const until = Math.max(...plan.arrivals.map(({ at }) => at));
  const restores = restoresOf(seed, { from: SETUP_MS, until, mayRepeat: true });
  return runClusterPlan({ ...plan, restores });
}

/** Runs a plan until its end or its first finding. */
export async function runClusterPlan(plan: ClusterPlan): Promise<Omit<Report, "plan">> {
  const scheduler = new Scheduler(chanceFor(plan.seed, "order"), new Trace());
  const costs = { commits: 0, lostTakes: 0 };
  const network = createPromptNetwork(scheduler, plan.seed, costs);
  const members = plan.workers.map((planned, index) => new Member(`w${index + 1}`, planned));
  const journal = new Journal(network, members);
  const { findings, history } = journal;
  using _errors = noteErrors(journal);
  checkSlots(journal, plan);
  checkHandovers(journal);
  checkBacklog(journal, plan);
  if (plan.restores) {
    const fail = journal.fail.bind(journal);
    new Restores({ seed: plan.seed, network, victims: () => workers, fail }, plan.restores);
  }
  planProducer(journal, plan);
  const workers = members.map((member) => planWorker(journal, plan, member));
  const hasFailed = () => findings.length > 0;
  await scheduler.run(SETUP_MS, hasFailed);
  const setupCommits = costs.commits;
  await scheduler.run(Math.max(...plan.arrivals.map(({ at }) => at)) + SETUP_MS, hasFailed);
  await scheduler.run(plan.endsAt, () => hasFailed() || journal.ends === history.tasks.size);
  await network.restores?.expectRescued(hasFailed);
  const played = new Map([
    ["workers", members.length],
    ["started tasks", journal.ranOn.size],
    ["workers' commits", costs.commits - setupCommits],
    ["lost takes", costs.lostTakes],
  ]);
  const { takes, ends } = journal;
  const tasks = history.tasks.size;
  return { ...(await measuresOf(scheduler, network, findings)), played, tasks, takes, ends };
}

function planProducer(journal: Journal, plan: ClusterPlan): void {
  const { scheduler } = journal.network;
  const actor = createActor(journal, plan, { kind: "beat" });
  const app = () => {
    if (!actor.app) throw new Error("The producer has not started yet.");
    return actor.app;
  };
  actor.start();
  for (const [queue, concurrency] of Object.entries(plan.queueConcurrency ?? {})) {
    scheduler.after(SETUP_MS / 2, () => void app().queues.set(queue, { concurrency }));
  }
  for (const [index, arrival] of plan.arrivals.entries()) {
    const { at, type = "plain", queue = "default", priority = 0, delayMs, ...work } = arrival;
    const id = `t${index}-${plan.seed % 1_000}`;
    scheduler.after(at, () => {
      const options = { id, queue, priority, ...(delayMs && { in: delayMs }) };
      const enqueued = app().tasks.enqueue(type, work, options);
      if (plan.restores) enqueued.catch(ignoreStoreError);
    });
  }
}

function ignoreStoreError(error: unknown): void {
  if (!(error instanceof StoreError)) throw error;
}

function planWorker(journal: Journal, plan: ClusterPlan, member: Member): Actor {
  const { network } = journal;
  const { scheduler } = network;
  const { name, queues, planned } = member;
  const { concurrency, joinsAt = 0, drainsAt, drainMs: drain = "1h" } = planned;
  const options = { concurrency, queues, drain, leaseTtl: "6s", idle: false } as const;
  const actor = createActor(journal, plan, { kind: "worker", options, beat: false }, member);
  scheduler.after(joinsAt, () => actor.start());
  if (drainsAt !== undefined) {
    scheduler.after(drainsAt, () => {
      if (!member.isActive) return;
      member.isDraining = true;
      network.count("draining");
      journal.note(member, "is told to stop");
      void actor.stop();
    });
  }
  for (const outage of plan.outages ?? []) {
    if (outage.worker !== name) continue;
    scheduler.after(outage.at, () => beginOutage(journal, member, actor, outage));
  }
  return actor;
}

function beginOutage(journal: Journal, member: Member, actor: Actor, { frozenMs }: Outage): void {
  const { network, members, now } = journal;
  if (member.id === undefined || !actor.process) return;
  if (journal.hadUnresponsive(now) || members.some(({ health }) => health === "frozen")) return;
  member.health = frozenMs === undefined ? "dead" : "frozen";
  network.count(member.health);
  journal.note(member, "stops responding");
  if (frozenMs === undefined) {
    actor.kill();
    return;
  }
  network.recorder.fault("pause", frozenMs, actor.process.name);
  // The journal must learn of the end before the worker acts again.
  actor.process.pausedUntil = now + frozenMs + 0.001;
  network.scheduler.after(frozenMs, () => {
    member.health = "responsive";
    member.resumedAt = journal.now;
    journal.note(member, "resumes");
  });
}

function createActor(journal: Journal, { seed }: ClusterPlan, role: Role, member?: Member): Actor {
  const lacks: readonly string[] = member?.planned.lacks ?? [];
  const program = ({ clock, process }: SimLife) => {
    const begin = (ctx: TaskContext) => {
      const held = [process.link?.handles(ctx), journal.begin(member as Member, ctx.id)];
      const free = () => {
        for (const each of held) each?.[Symbol.dispose]();
      };
      return { [Symbol.dispose]: free };
    };
    const tasks = defineTypes(clock, begin).filter(({ name }) => !lacks.includes(name));
    return { tasks, opened: () => {} };
  };
  const world = { seed, network: journal.network, ledger: new Ledger(), program };
  return new Actor(world, member?.name ?? PRODUCER, role);
}
