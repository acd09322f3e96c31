/**
 * The program of a process in a run: `program.ts <setup as JSON>`. Like a program under a
 * supervisor, it retries its start, then reports `ready` and obeys commands.
 */
import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { join } from "node:path";
import { chanceFor } from "../../sim/engine/chance.ts";
import { planLimits } from "../../sim/world/limits.ts";
import { type App, createApp } from "../../src/app/app.ts";
import { isEtaskError } from "../../src/base/errors.ts";
import type { Events } from "../../src/base/events/event-payloads.ts";
import { type Clock, systemClock } from "../../src/base/time/clock.ts";
import { VERSION } from "../../src/base/version.ts";
import * as etask from "../../src/index.ts";
import { serveAgent } from "../../src/kinds/rpc/index.ts";
import { openStore } from "../../src/store/open-store.ts";
import type { Store } from "../../src/store/store.ts";
import type { WorkerOptions } from "../../src/worker/worker-options.ts";
import { type AgentPart, LABELS, methodsOf } from "./agents.ts";
import { tellLost } from "./calls.ts";
import type { EventUser } from "./events.ts";
import { defineTasks } from "./handlers.ts";
import { Journal } from "./journal.ts";
import { Producer } from "./producer.ts";
import { RerunCaller } from "./reruns/caller.ts";
import { defineReruns, RERUN_QUEUE } from "./reruns/workflows.ts";
import { StoreClient } from "./store-client.ts";

/** The purpose of a process. */
export type Role =
  | { readonly kind: "producer" }
  | { readonly kind: "worker"; readonly options: WorkerOptions; readonly beat: boolean }
  | { readonly kind: "beat" }
  | { readonly kind: "agent"; readonly agent: AgentPart }
  | { readonly kind: "store-client" };

/** The parameters of the program. */
export interface Setup {
  /** The process and its life, as in `worker0.2`. */
  readonly name: string;
  readonly role: Role;
  readonly store: string;
  /** The folder for its journals. */
  readonly directory: string;
  readonly seed: number;
  readonly firstOrder: number;
  /** The address of the service that tasks call, see `observer.ts`. */
  readonly service: string;
  /** The port of its agent, the same in each life. */
  readonly port: number;
  /** Difference between its wall clock and the machine's. */
  readonly skewMs: number;
}

/** Commands to the program. */
export type Command =
  | { readonly kind: "skew"; readonly ms: number }
  /** Start nothing new; answered with `quiet`. */
  | { readonly kind: "quiet" }
  /** Every task has ended; answered with `settled` once all waits have been answered. */
  | { readonly kind: "settle" }
  /** Reset the connections of all callers of this agent. */
  | { readonly kind: "reset" }
  | { readonly kind: "stop" };

/** Messages from the program; `again`: it is about to end and wants to be restarted. */
export type Notice = "ready" | "quiet" | "settled" | "again";

const EVENTS: readonly (keyof Events)[] = [
  "etask:worker:started",
  "etask:worker:lease-lost",
  "etask:task:stale",
  "etask:task:rescued",
  "etask:task:zombie",
  "etask:task:finished",
  "etask:store:resolving",
  "etask:store:reconnecting",
  "etask:watch:relisted",
  "etask:record:malformed",
  "etask:beat:elected",
  "etask:beat:resigned",
  "etask:schedule:ticked",
  "etask:agent:registered",
  "etask:agent:lease-lost",
  "etask:agent:replaced",
  "etask:agent:stopped",
];
const BEAT = { leaseTtl: "3s", compaction: false } as const;
const RETRY_MS = 500;

interface Quietable {
  quiet(): Promise<void>;
  settled?(): Promise<void>;
  over?(): Promise<void>;
}

const setup = JSON.parse(process.argv[2] ?? "{}") as Setup;
let skewMs = setup.skewMs;
const clock: Clock = { ...systemClock, now: () => systemClock.now() + skewMs };
const pathOf = (what: string) => join(setup.directory, `${setup.name}.${what}.jsonl`);
const journal = new Journal(pathOf("journal"), { synced: false });
const effects = new Journal(pathOf("effects"), { synced: true });
const active: {
  app?: App;
  store?: Store;
  actor?: Quietable;
  caller?: Quietable;
  events?: EventUser;
} = {};
/** Connections to this process. */
const callers = new Set<Socket>();

noteEvents();
process.on("message", (command: Command) => void obey(command));
// The parent process is gone.
process.on("disconnect", () => process.exit(1));
await start();
say("ready");

function say(notice: Notice): void {
  process.send?.(notice);
}

function broken(what: string, error: unknown): void {
  const told = error instanceof Error ? (error.stack ?? error.message) : String(error);
  journal.write({ kind: "broken", at: clock.monotonic(), what: `${what}: ${told}` });
}

/** An error that a loop survives must come from the store, not from a bug. */
function noteEvents(): void {
  for (const name of EVENTS) {
    subscribe(name, (what) => {
      journal.write({ kind: "event", at: clock.monotonic(), name, what: what as object });
    });
  }
  for (const lost of ["etask:worker:lease-lost", "etask:agent:lease-lost"]) {
    subscribe(lost, () => tellLost(setup.name, setup.service));
  }
  subscribe("net.server.socket", (event) => {
    const { socket } = event as { socket: Socket };
    callers.add(socket);
    socket.once("close", () => callers.delete(socket));
  });
  subscribe("etask:loop:failed", (event) => {
    const { loop, error } = event as Events["etask:loop:failed"];
    const isInvalid = isEtaskError(error) && error.code === "INVALID_COMMIT";
    if (!isEtaskError(error) || isInvalid) broken(loop, error);
  });
  subscribe("etask:code:mistake", (event) => {
    broken("a warning for correct code", (event as Events["etask:code:mistake"]).warning);
  });
  process.on("unhandledRejection", (error) => broken("nobody handled", error));
  process.on("uncaughtException", (error) => {
    broken("nobody caught", error);
    process.exit(1);
  });
}

async function start(): Promise<void> {
  for (;;) {
    try {
      await begin();
      return;
    } catch (error) {
      if (!isEtaskError(error)) broken("it cannot start", error);
      await active.app?.close().catch(() => {});
      await active.store?.close().catch(() => {});
    }
    await clock.sleep(RETRY_MS);
  }
}

async function begin(): Promise<void> {
  const { role, name, seed, firstOrder } = setup;
  const chance = chanceFor(seed, name);
  const store = await openStore(setup.store);
  active.store = store;
  if (role.kind === "store-client") {
    const client = new StoreClient({ store, clock, chance, process: name, journal });
    client.start();
    active.actor = client;
    return;
  }
  if (role.kind === "agent") return serve(store, role.agent);
  const reruns = defineReruns({ etask, release: VERSION, process: name, clock, effects });
  const tasks = [...defineTasks(name, clock, effects, setup.service), ...reruns.tasks];
  const beat = role.kind === "worker" ? role.beat && BEAT : BEAT;
  const app = await createApp({ store, tasks, clock, beat, logger: false });
  active.app = app;
  // A workflow may be called anew after each step, or stay awake to its end.
  const awake = chance.pick([0, "1s", "5s", "1h"]);
  if (role.kind === "worker") {
    await app.createWorker({ ...role.options, awake }).start();
    // With slots of their own, these workflows keep their pace behind any backlog.
    await app.createWorker({ ...role.options, awake, queues: [RERUN_QUEUE] }).start();
  }
  if (role.kind === "beat") app.createBeat().start();
  // The previous release runs this file too, and has no events.
  else if ("defineEvent" in etask) {
    const { EventUser } = await import("./events.ts");
    active.events = new EventUser({ setup, store, clock, journal, effects, broken });
  }
  if (role.kind !== "producer") return;
  const limits = planLimits(chanceFor(seed, "limits"));
  const world = { app, clock, chance, process: name, journal, effects, firstOrder, limits };
  const producer = new Producer(world);
  producer.start();
  active.actor = producer;
  const own = chanceFor(seed, `${name} reruns`);
  active.caller = new RerunCaller({ app, reruns, clock, chance: own, firstOrder, broken });
}

/** Runs an agent until SIGTERM. */
async function serve(store: Store, part: AgentPart): Promise<void> {
  const leave = (signal: NodeJS.Signals) => {
    process.send?.("again" satisfies Notice, () => process.kill(process.pid, signal));
  };
  const agent = await serveAgent({
    ...{ ...part, store, clock, labels: LABELS, address: `127.0.0.1:${setup.port}` },
    ...{ idle: false, leaseTtl: "2s", drain: "1s" },
    methods: methodsOf(setup.name, setup.service, clock, leave),
  });
  agent.run().then(async () => {
    await store.close();
    process.exit(0);
  });
}

async function quiet(): Promise<void> {
  await Promise.all([active.actor?.quiet(), active.caller?.quiet(), active.events?.quiet()]);
}

async function obey(command: Command): Promise<void> {
  switch (command.kind) {
    case "skew":
      skewMs = command.ms;
      return;
    case "quiet":
      await quiet();
      return say("quiet");
    case "settle":
      await active.actor?.settled?.();
      return say("settled");
    case "reset":
      for (const socket of callers) socket.resetAndDestroy();
      return;
    case "stop":
      await quiet();
      await Promise.all([active.app?.close(), active.events?.close()]);
      await active.actor?.over?.();
      await active.store?.close();
      process.exit(0);
  }
}
