/**
 * An agent is a process on a node that serves methods to tasks over gRPC. This file connects its
 * components and manages its start and stop; `CallDispatcher` handles the calls themselves.
 *
 * To start, the agent listens first and then registers its *presence*, a leased key in the store
 * with its name and address. So whoever finds the key can call the agent. A *life* is one run of
 * the agent, identified by a random `incarnation`. If the lease is lost, the methods keep running
 * and the agent registers again as the same life. Only if another agent has taken the name
 * meanwhile does it abort its methods; it serves again, as a new life, once the name is free. If
 * the store loses writes in a restore, the methods keep running too.
 *
 * To stop, the agent refuses new calls, lets running calls continue for the time `drain`, aborts
 * the rest and waits {@link STOP_WAIT_MS} for them. It then stores the results that no worker has
 * confirmed, removes its presence and closes the server. If the process dies instead, the lease
 * expires.
 *
 * A method that ignores the abort keeps its call, and so its task keeps its concurrency permits.
 * `stop` resolves anyway, but the presence and the server stay until the last such method ends.
 * They do not keep the process alive, and if it exits first, those calls are lost.
 */

import { hostname } from "node:os";
import { aborted, onAbort } from "../../base/async/aborted.ts";
import { pause, runLoop } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import { consoleLogger } from "../../base/events/event-log.ts";
import { publish } from "../../base/events/events.ts";
import { PackageReplacedError } from "../../base/package-folder.ts";
import { beforeProcessEnds } from "../../base/process/last-acts.ts";
import { leaveAtSignals } from "../../base/process/leave-at-signals.ts";
import { stoppedBySignals } from "../../base/process/stop-signals.ts";
import { isSystemClock } from "../../base/time/clock.ts";
import type { Duration } from "../../base/time/duration.ts";
import { Standstill } from "../../base/time/standstill.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import { VERSION } from "../../base/version.ts";
import { withCheckedWatches } from "../../coordination/checks/checked-store.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { programStoreWarning } from "../../env/default-store.ts";
import { storeWarning } from "../../env/store-warnings.ts";
import { NodeHeadroom } from "../../host/headroom/node-headroom.ts";
import { withFreshReads } from "../../store/fresh-reads.ts";
import { isOpenStore, openStore } from "../../store/open-store.ts";
import type { Store } from "../../store/store.ts";
import { isUnavailable } from "../../store/store-errors.ts";
import { confirmCaller } from "../../task/nodes/callers.ts";
import { type Enrolment, enrolNode, followDrain, isDrained } from "../../task/nodes/nodes.ts";
import { LayoutMonitor } from "../../task/processes/layout-monitor.ts";
import { reportLosses } from "../../task/processes/loss-report.ts";
import { isIdleOrder } from "../../task/read/live-agents.ts";
import { LAYOUT_MAX } from "../../task/records/meta.ts";
import { AgentCodec } from "./agent-codec.ts";
import { type Dial, dialByGrpc } from "./agent-connection.ts";
import { AgentDrain } from "./agent-drain.ts";
import {
  drainMsOf,
  type ResolvedAgentOptions,
  resolveAgentOptions,
  type ServeAgentOptions,
} from "./agent-options.ts";
import { type AgentHandlers, type AgentServer, type Listen, listenByGrpc } from "./agent-server.ts";
import { CallDispatcher } from "./call-dispatcher.ts";
import { CallRecorder } from "./call-recorder.ts";
import { CallRecovery } from "./call-recovery.ts";
import { CapacityReporter } from "./capacity-reporter.ts";
import { type AgentPresence, certificateOf, newIncarnation, register } from "./presence.ts";
import { PROTOCOL } from "./protocol.ts";
import { Restarts } from "./restarts.ts";
import { AgentNameTakenError } from "./rpc-errors.ts";
import { StrayCalls } from "./stray-calls.ts";
import { isCallWanted } from "./task-wanted.ts";
import { Waitlist } from "./waitlist.ts";

/** How long to wait for handlers that were told to stop. */
const STOP_WAIT_MS = 5_000;
/**
 * Longest wait to publish that the agent is leaving, so that a store outage cannot block a stop.
 */
const LEAVE_MS = 2_000;
const TIDY_MS = 30_000;

/** A running agent, created by {@link serveAgent}. */
export class Agent implements AsyncDisposable {
  readonly name: string;
  readonly #options: ResolvedAgentOptions;
  readonly #store: Store;
  /** Watches the version of the store's format. The agent stops if a newer etask upgrades it. */
  readonly #layout: LayoutMonitor;
  readonly #dial: Dial;
  readonly #dispatcher: CallDispatcher;
  /** The tasks that wait for this agent, which new calls must not overtake. */
  readonly #waitlist: Waitlist;
  /** Records in the store which calls the agent has accepted, and how they ended. */
  readonly #recorder: CallRecorder;
  /** Writes those records again after the store has lost writes, as in a restore. */
  readonly #recovery: CallRecovery;
  /** Looks after methods that still run although their calls were recorded as lost meanwhile. */
  readonly #strays: StrayCalls;
  #stopLossReports: ReturnType<typeof reportLosses> | undefined;
  readonly #drain: AgentDrain;
  /** Measures whether the host has spare capacity for idle tasks. */
  readonly #headroom: NodeHeadroom;
  /** Detects that this process was frozen a moment ago. */
  readonly #standstill: Standstill;
  readonly #capacityReporter = new CapacityReporter();
  /** Aborts when the agent begins to stop. */
  readonly #stop = new AbortController();
  /** Aborts at the very end of a stop, and ends the remaining retries of store writes. */
  readonly #left = new AbortController();
  #server: AgentServer | undefined;
  #presence: AgentPresence | undefined;
  /**
   * The stored notes of methods that announced a reboot, by which their calls succeed afterwards.
   */
  #restarts: Restarts | undefined;
  /** Whether its role in the store lets it record calls. */
  #mayRecord = false;
  /** Aborts at the next registration, which may change `#mayRecord`. */
  #registered = new AbortController();
  #hasEnrolled = false;
  #missingFile: PackageReplacedError | undefined;
  #loops: Promise<unknown> | undefined;
  #forgetSignals = () => {};
  #stopped: Promise<void> | undefined;

  /** @internal Use {@link serveAgent}. */
  constructor(options: ResolvedAgentOptions, opened: Store, dial: Dial) {
    const { name, clock, random, methods, callsMax, callerGraceMs: graceMs } = options;
    const codec = new AgentCodec(withCheckedWatches(opened, clock), options.codec, clock);
    const { store } = codec;
    this.name = name;
    this.#options = options;
    this.#store = store;
    this.#layout = new LayoutMonitor(store, options);
    this.#dial = dial;
    this.#standstill = new Standstill(clock);
    this.#waitlist = new Waitlist(store, name, capabilitiesOf(options), clock);
    const [address, giveUp] = [() => this.address, this.#left.signal];
    this.#recorder = new CallRecorder({ store, agent: name, address, clock, random, giveUp });
    this.#drain = new AgentDrain(store, options);
    this.#headroom = new NodeHeadroom({ clock, random }, options.idle, () => {
      this.#dispatcher.preempt();
      this.#capacityReporter.notify();
    });
    this.#dispatcher = new CallDispatcher({
      methods,
      callsMax,
      clock,
      random,
      graceMs,
      stopping: this.#stop.signal,
      waitlist: this.#waitlist,
      recorder: this.#recorder,
      drain: this.#drain,
      headroom: this.#headroom,
      name,
      codec,
      restarts: () => this.#restarts,
      isWanted: (call) => isCallWanted(store, call),
      confirm: (request) => confirmCaller(store, name, request),
      wasAway: () => this.#standstill.lately,
      refused: () => this.#capacityReporter.notify(),
      freed: () => this.#capacityReporter.freed(),
    });
    this.#recovery = new CallRecovery({
      clock,
      random,
      graceMs,
      dispatcher: this.#dispatcher,
      recorder: this.#recorder,
      records: () => this.#mayRecord,
      report: async () => this.#presence?.report({ recalls: this.#recovery.recalls }) ?? false,
    });
    this.#strays = new StrayCalls({
      store,
      agent: name,
      clock,
      random,
      report: async (strays) => this.#presence?.report({ strays }) ?? false,
    });
  }

  /** @internal Listens and registers. If that fails, the agent has stopped. */
  async start(listen: Listen): Promise<this> {
    const [options, dispatcher, stop] = [this.#options, this.#dispatcher, this.#stop.signal];
    const renewed = () => void this.#presence?.report(certificateOf(options)).catch(() => {});
    const stopListening = this.#store.epochs?.onLoss(() => this.#recovery.noteLoss());
    if (stopListening) onAbort(this.#left.signal, stopListening);
    this.#stopLossReports = reportLosses(this.#store, options, () => true);
    try {
      this.#server = await listen({ ...handlersOf(dispatcher), renewed }, options, stop);
      await this.#layout.open();
      await this.#registerFirst();
    } catch (error) {
      await this.stop().catch(() => {});
      throw error;
    }
    const report = async (what: Parameters<AgentPresence["report"]>[0]) => {
      await this.#presence?.report(what);
    };
    const waits = async () => {
      const first = await this.#waitlist.read();
      return first === undefined ? first : isIdleOrder(first) ? "idle" : "ordinary";
    };
    this.#loops = Promise.all([
      this.#stayRegistered(),
      runLoop("drain", options, stop, () => this.#followDrain()),
      runLoop("drain", options, stop, () => this.#tidyWaitlist(stop)),
      this.#capacityReporter.run({ slots: dispatcher, report, waits }, options, stop),
      this.#drain.run(() => this.#reportDrained(), stop),
      this.#headroom.run(stop),
    ]);
    // Also while the agent stops, because its methods may go on for long.
    void this.#recovery.run(this.#left.signal);
    void this.#strays.run(this.#left.signal);
    this.#forgetSignals = leaveAtSignals(options.clock, () => this.stop());
    const stopWatching = this.#layout.onNewer(() => void this.stop().catch(() => {}));
    onAbort(stop, stopWatching);
    return this;
  }

  /** The address for workers, as `host:port`. */
  get address(): string {
    return this.#server?.address ?? "";
  }

  /** Number of calls whose handler has not ended. */
  get running(): number {
    return this.#dispatcher.running;
  }

  /** Identifies the registered life; changes if another agent had taken the name. */
  get incarnation(): string {
    return this.#dispatcher.incarnation;
  }

  /**
   * Stops: accepts no more calls, waits for those under way up to `drain` (default: the agent's
   * option, else 30 s), tells the rest to stop, and leaves. Idempotent: the first call's `drain`
   * counts.
   *
   * It waits at most 5 s for a method that ignores its signal. That method keeps its call, its
   * permits and the agent's name until it returns. If the process exits first, the call is lost.
   */
  stop(options: { readonly drain?: Duration } = {}): Promise<void> {
    requireKnownKeys("agent.stop", options, ["drain"]);
    const { drain } = options;
    const drainMs = drain === undefined ? this.#options.drainMs : drainMsOf(drain);
    this.#stopped ??= this.#end(drainMs);
    return this.#stopped;
  }

  /**
   * Resolves when the agent has stopped, which it does at SIGTERM, SIGINT or SIGHUP, or when
   * `signal` aborts. If the program has its own listener for SIGHUP, that signal does not stop the
   * agent.
   *
   * @throws PackageReplacedError (`PACKAGE_REPLACED`) when a deploy has removed a file that the
   *   agent needs to register again.
   * @throws SchemaVersionError (`SCHEMA_VERSION`) when a newer etask has upgraded the store.
   */
  async run(options: { readonly signal?: AbortSignal } = {}): Promise<void> {
    requireKnownKeys("agent.run", options, ["signal"]);
    // Its error is thrown below.
    const stop = () => void this.stop().catch(() => {});
    await stoppedBySignals(this.#options.clock, stop, options.signal, async () => {
      await aborted(this.#stop.signal);
      await this.stop();
      const error = this.#missingFile ?? this.#layout.error;
      if (error) throw error;
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  /** Registers again each time the lease is lost, until the agent stops. */
  async #stayRegistered(): Promise<void> {
    const stop = this.#stop.signal;
    while (!stop.aborted) {
      const { lost } = (this.#presence as AgentPresence).session;
      await aborted(AbortSignal.any([lost, stop]));
      if (!lost.aborted) return;
      publish("etask:agent:lease-lost", { agent: this.name, running: this.running });
      await runLoop("agent", this.#options, stop, () =>
        this.#register(this.#dispatcher.incarnation).catch((error: unknown) => {
          if (error instanceof AgentNameTakenError) this.#onNameTaken(error);
          if (error instanceof PackageReplacedError) this.#endWithoutFiles(error);
          throw error;
        }),
      );
      this.#noteReturn();
    }
  }

  /**
   * Registers for the first time. Normally an error fails the start. But the write may have been
   * applied although its response was lost, and calls may have arrived since. Giving up would abort
   * their methods and lose their results, so in that case this retries until the store answers.
   */
  async #registerFirst(): Promise<void> {
    const incarnation = newIncarnation(this.#options.random);
    let hasServed = false;
    const mustGoOn = (error: unknown) => {
      hasServed ||= !this.#dispatcher.isIdle || !this.#recorder.isSettled;
      return hasServed && isUnavailable(error);
    };
    const register = () => this.#register(incarnation);
    await untilAnswered(register, this.#options, this.#stop.signal, mustGoOn);
    if (hasServed) this.#noteReturn();
  }

  /** After time without a lease, has the running calls checked for those that were given up. */
  #noteReturn(): void {
    this.#strays.noteReturn(this.#dispatcher.begun);
  }

  /** Writes the presence. The callback `open` prepares for calls, and returns fields to publish. */
  async #register(incarnation: string): Promise<void> {
    const { name: agent, address } = this;
    let free = 0;
    const open = async () => {
      const enrolment = await this.#enrolNode();
      if (!this.#dispatcher.open) await this.#open(incarnation);
      free = this.#dispatcher.free === 0 ? 0 : this.#dispatcher.callsMax;
      const { recalls } = this.#recovery;
      return {
        free,
        ...(enrolment && { records: true as const, also: [enrolment.write] }),
        ...(recalls.length > 0 && { recalls }),
      };
    };
    const life = { address, incarnation, dial: this.#dial };
    this.#presence = await register(this.#store, this.#options, life, open);
    this.#registered.abort();
    this.#registered = new AbortController();
    this.#capacityReporter.renewed(free);
    this.#capacityReporter.freed();
    if (this.#dispatcher.isDrained) this.#drain.changed();
    publish("etask:agent:registered", { agent, incarnation, address });
  }

  /**
   * Writes the node's permanent record, which outlasts the lease. Returns `undefined` if the store
   * denies the agent the permissions that it needs in order to record calls.
   */
  async #enrolNode(): Promise<Enrolment | undefined> {
    const { name, clock } = this.#options;
    const { labels, methods } = capabilitiesOf(this.#options);
    const node = { host: hostname(), labels, methods, at: clock.now(), layout: LAYOUT_MAX };
    const enrolment = await enrolNode(this.#store, name, node, !this.#hasEnrolled);
    this.#hasEnrolled = true;
    this.#mayRecord = enrolment !== undefined;
    this.#waitlist.expects = this.#mayRecord;
    return enrolment;
  }

  /**
   * Loads the agent's stored state and begins to accept calls. The state is read this late because
   * a previous life could still change it for as long as that life had the name.
   */
  async #open(incarnation: string): Promise<void> {
    const [store, dispatcher, { name, clock }] = [this.#store, this.#dispatcher, this.#options];
    dispatcher.isDrained = this.#mayRecord && (await isDrained(store, name));
    this.#restarts = await Restarts.read(store, name, this.#mayRecord);
    this.#restarts.forgetEnded(clock, this.#stop.signal);
    await this.#waitlist.read();
    dispatcher.incarnation = incarnation;
    dispatcher.open = !this.#stop.signal.aborted;
  }

  /** Tells the dispatcher whenever an operator drains the node or ends the drain. */
  async #followDrain(): Promise<void> {
    const [dispatcher, stop] = [this.#dispatcher, this.#stop.signal];
    const notify = (drained: boolean) => {
      const hasChanged = drained !== dispatcher.isDrained;
      dispatcher.isDrained = drained;
      if (hasChanged) this.#capacityReporter.notify();
      if (hasChanged || drained) this.#drain.changed();
    };
    while (!stop.aborted) {
      const ends = AbortSignal.any([stop, this.#registered.signal]);
      if (this.#mayRecord) await followDrain(this.#store, this.name, notify, ends);
      else await aborted(ends);
    }
  }

  async #tidyWaitlist(stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      await pause(this.#options, TIDY_MS, stop);
      if (this.#mayRecord && !stop.aborted) await this.#waitlist.tidy();
      if (this.#dispatcher.isDrained) this.#drain.changed();
    }
  }

  async #reportDrained(): Promise<void> {
    const { isDrained, isIdle, freeWhileDrained } = this.#dispatcher;
    await this.#presence?.report({
      drained: (isDrained && isIdle) || undefined,
      freeWhileDrained: isDrained ? freeWhileDrained : 0,
    });
  }

  /** Another agent has taken the name, and the tasks with it. */
  #onNameTaken({ message }: AgentNameTakenError): void {
    if (!this.#dispatcher.open) return;
    publish("etask:agent:replaced", { agent: this.name, running: this.running, message });
    this.#dispatcher.open = false;
    this.#dispatcher.incarnation = newIncarnation(this.#options.random);
    this.#dispatcher.abortAll("agent-lease-lost");
  }

  #endWithoutFiles(error: PackageReplacedError): void {
    this.#missingFile = error;
    publish("etask:package:replaced", { error });
    // `run` throws its error.
    this.stop().catch(() => {});
  }

  /** The stop sequence that the top of this file describes. */
  async #end(drainMs: number): Promise<void> {
    const { clock } = this.#options;
    this.#stop.abort();
    this.#dispatcher.open = false;
    await this.#loops;
    const until = clock.monotonic() + drainMs;
    if (this.running > 0) {
      const left = this.#presence?.report({ leaving: true }).catch(() => {});
      if (left) await within(left, { ms: LEAVE_MS, clock });
      await within(this.#dispatcher.idle(), { ms: drainMs, clock });
    }
    const abortedCalls = this.running;
    this.#dispatcher.abortAll("stopping");
    await within(this.#dispatcher.idle(), { ms: STOP_WAIT_MS, clock });
    this.#dispatcher.refuseRest();
    const outlasts = this.#dispatcher.begun.length > 0;
    await this.#storeEnds(Math.max(STOP_WAIT_MS, until - clock.monotonic()));
    // A method may have ended meanwhile, and its end must be stored too.
    if (outlasts) void this.#outliveMethods().catch(reportFailure);
    else await this.#leave();
    this.#standstill.stop();
    this.#forgetSignals();
    if (this.#presence) publish("etask:agent:stopped", { agent: this.name, aborted: abortedCalls });
  }

  /** Waits up to `ms` until the outcomes of the ended calls are written to the store. */
  async #storeEnds(ms: number): Promise<void> {
    const stored = Promise.all([this.#recorder.flush(), this.#recovery.compare().catch(() => {})]);
    await within(stored, { ms, clock: this.#options.clock });
  }

  /** Stays registered until the methods that ignored their abort have ended, and then leaves. */
  async #outliveMethods(): Promise<void> {
    const tasks = this.#dispatcher.begun.map(({ request }) => request.task);
    if (tasks.length > 0) publish("etask:agent:still-running", { agent: this.name, tasks });
    try {
      this.#server?.unref?.();
    } catch (error) {
      // The process then stays until the methods end, but the agent must still leave.
      reportFailure(error);
    }
    const endNow = () => this.#presence?.session.endNow() ?? [];
    const forget = isSystemClock(this.#options.clock) ? beforeProcessEnds(endNow) : undefined;
    await this.#dispatcher.untilBegunEnd();
    await this.#storeEnds(STOP_WAIT_MS);
    forget?.();
    await this.#leave();
  }

  async #leave(): Promise<void> {
    this.#left.abort();
    await this.#presence?.session.close();
    await this.#server?.close();
    await this.#stopLossReports?.();
    if (!isOpenStore(this.#options.store)) await this.#store.close();
  }
}

/**
 * Starts an agent, which serves `methods` to the tasks of a store until it is stopped.
 *
 * ```ts
 * await using agent = await serveAgent({
 *   store: "etcds://10.0.0.1:2379/fleet",
 *   name: "node-7",
 *   labels: { zone: "b" },
 *   methods: { "disk.format": async (input: { device: string }, call) => { … } },
 * });
 * await agent.run();
 * ```
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option that is not allowed, or an
 *   address that cannot be listened on.
 * @throws AgentNameTakenError (`AGENT_NAME_TAKEN`) when another live agent has the name. One that
 *   has died keeps it until its lease is over, which is waited for.
 * @throws StoreError when the store cannot be reached or must not be used.
 */
export async function serveAgent(given: ServeAgentOptions): Promise<Agent> {
  const options = resolveAgentOptions(given);
  const { store: named, clock, random } = options;
  const ofProgram = given.store === undefined ? programStoreWarning() : undefined;
  const warning = ofProgram ?? storeWarning(given, named, process.env);
  if (warning !== undefined) consoleLogger.warn?.(warning, {});
  const store = isOpenStore(named)
    ? withFreshReads(named)
    : await openStore(named, { clock, random });
  return new Agent(options, store, dialByGrpc).start(listenByGrpc);
}

function reportFailure(error: unknown): void {
  publish("etask:loop:failed", { loop: "agent", error });
}

function capabilitiesOf({ labels, methods, tls }: ResolvedAgentOptions) {
  return { labels, methods: [...methods.keys()], tls: tls !== undefined };
}

function handlersOf(dispatcher: CallDispatcher): AgentHandlers {
  return {
    call: (stream) => dispatcher.admit(stream),
    cancel: (request) => ({ found: dispatcher.cancel(request) }),
    health: () => {
      const { incarnation, open: serving, running } = dispatcher;
      return { protocol: PROTOCOL, incarnation, serving, running, version: VERSION };
    },
  };
}
