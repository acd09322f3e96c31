/**
 * The live agents of a store as one process sees them, from a single watch.
 *
 * All tasks that call agents of a store share one directory. It follows the keys under `agent/`
 * while somebody uses it and for {@link KEEP_IDLE_MS} afterwards, so that successive calls cost no
 * listing; then it drops everything and closes its connections. A *life* is one run of an agent,
 * identified by its random `incarnation`. Calls are notified when their agent's key goes, and when
 * another life has taken its name. An agent without a key is remembered as long as it has calls.
 *
 * While the store is away, the directory stays as it was: an agent that cannot reach the store
 * keeps its lease for a while, and calls under way do not need the store. When the store is closed,
 * the directory ends. Its watch and its timers do not keep a process alive.
 */

import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import { runLoop } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import { isEtaskError } from "../../base/errors.ts";
import { type CancelTimer, systemClock } from "../../base/time/clock.ts";
import { systemRandom } from "../../base/values/random.ts";
import type { Entry, Store, WatchBatch } from "../../store/store.ts";
import { StoreUnavailableError } from "../../store/store-errors.ts";
import { nameOfKey } from "../../task/keys/keyspace.ts";
import { type NodeSelector, selects } from "../../task/nodes/node-selector.ts";
import { type AgentRecord, agentIn, followAgents } from "../../task/read/live-agents.ts";
import { type DialRuntime, dialByGrpc } from "./agent-connection.ts";
import { KnownAgent } from "./known-agent.ts";

const KEEP_IDLE_MS = 5_000;
const LISTED_MS_MAX = 10_000;

const REAL: DialRuntime = { clock: systemClock, random: systemRandom, dial: dialByGrpc };

const directories = new WeakMap<Store, AgentDirectory>();

/** Finds live agents, and is shared by all callers of a store. */
export class AgentDirectory {
  readonly runtime: DialRuntime;
  /** When the store last lost writes, by the monotonic clock. An earlier loss counts from now. */
  lostAt: number = Number.NEGATIVE_INFINITY;
  readonly #store: Store;
  readonly #agents = new Map<string, KnownAgent>();
  #users = 0;
  #following: AbortController | undefined;
  #isListed = false;
  #changed: Deferred<void> = createDeferred<void>();
  #cancelIdleTimer: CancelTimer = () => {};

  constructor(store: Store, runtime: DialRuntime) {
    this.#store = store;
    this.runtime = runtime;
    const noteLoss = () => {
      this.lostAt = runtime.clock.monotonic();
    };
    if (store.epochs?.current.since) noteLoss();
    store.epochs?.onLoss(noteLoss);
  }

  /** The directory of a store. The first caller's `runtime` counts. */
  static of(store: Store, runtime: DialRuntime = REAL): AgentDirectory {
    const known = directories.get(store);
    if (known) return known;
    const directory = new AgentDirectory(store, runtime);
    directories.set(store, directory);
    return directory;
  }

  /** Whether the agents have been listed. */
  get known(): boolean {
    return this.#isListed;
  }

  /**
   * Resolves when the agents have been listed.
   *
   * @throws StoreUnavailableError (`STORE_UNAVAILABLE`) when that takes too long.
   * @throws the reason of `signal` when that aborts first.
   */
  async listed(signal?: AbortSignal): Promise<void> {
    const { clock } = this.runtime;
    const until = clock.monotonic() + LISTED_MS_MAX;
    while (!this.#isListed) {
      signal?.throwIfAborted();
      const ms = until - clock.monotonic();
      if (ms <= 0) throw new StoreUnavailableError("The agents could not be listed in time.", "no");
      await within(this.changed, { ms, clock, signals: signal ? [signal] : [] });
    }
  }

  /** Follows the agents until the returned function is called. */
  use(): () => void {
    this.#users += 1;
    this.#cancelIdleTimer();
    this.#following ??= this.#follow();
    let used = true;
    return () => {
      if (!used) return;
      used = false;
      this.#users -= 1;
      if (this.#users > 0) return;
      this.#cancelIdleTimer = this.runtime.clock.after(KEEP_IDLE_MS, () => this.close());
    };
  }

  /** The live agents that match a choice, including those that are leaving. */
  find(choice: string | NodeSelector): readonly KnownAgent[] {
    if (typeof choice === "string") {
      const agent = this.#agents.get(choice);
      return agent ? [agent] : [];
    }
    return [...this.#agents.values()].filter(({ name, record }) => selects(choice, name, record));
  }

  /** The agent with this name, if it has a key now. */
  get(name: string): KnownAgent | undefined {
    const agent = this.#agents.get(name);
    return agent?.gone.aborted ? undefined : agent;
  }

  /**
   * One life of an agent, even if it has no key; `undefined` if another life has the name. It
   * counts as called until its `end`.
   */
  lifeOf(
    name: string,
    life: Pick<AgentRecord, "incarnation" | "address" | "tls">,
  ): KnownAgent | undefined {
    let agent: KnownAgent | undefined = this.#agents.get(name);
    if (agent?.record.incarnation !== life.incarnation) {
      if (this.get(name)) return undefined;
      agent?.replace();
      const record = { ...life, labels: {}, methods: [], ttlMs: 0, keeps: true };
      agent = new KnownAgent(name, 0, record as unknown as AgentRecord, this.runtime);
      agent.vanish();
      this.#agents.set(name, agent);
    }
    agent.calls += 1;
    return agent;
  }

  /** Resolves at the next change, or when the agents have been listed. */
  get changed(): Promise<void> {
    return this.#changed.promise;
  }

  /** Drops everything; the next use starts again. */
  close(): void {
    this.#following?.abort();
    this.#following = undefined;
    this.#isListed = false;
    for (const agent of this.#agents.values()) agent.retire();
    this.#agents.clear();
  }

  #follow(): AbortController {
    const following = new AbortController();
    const { signal } = following;
    const sink = {
      reset: (entries: readonly Entry[]) => this.#reset(entries),
      apply: (batch: WatchBatch) => this.#apply(batch),
    };
    const done = runLoop("agents", this.runtime, signal, async () => {
      try {
        await followAgents(this.#store, sink, signal);
      } catch (error) {
        if (!isEtaskError(error) || error.code !== "STORE_CLOSED") throw error;
      }
    });
    // The directory of a closed store is dropped.
    done.then(() => {
      if (this.#following === following) this.close();
    });
    return following;
  }

  #reset(entries: readonly Entry[]): void {
    const seen = new Set(entries.map(({ key }) => nameOfKey(key)));
    for (const name of [...this.#agents.keys()]) if (!seen.has(name)) this.#remove(name);
    for (const entry of entries) this.#put(entry);
    this.#isListed = true;
    this.#notify();
  }

  #apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#put(event.entry);
      else this.#remove(nameOfKey(event.key));
    }
    if (events.length > 0) this.#notify();
  }

  #put(entry: Entry): void {
    const name = nameOfKey(entry.key);
    const record = agentIn(entry);
    const known = this.#agents.get(name);
    if (record && known?.record.incarnation === record.incarnation) {
      known.see(entry.modRevision, record);
      return;
    }
    this.#agents.delete(name);
    if (record)
      this.#agents.set(name, new KnownAgent(name, entry.modRevision, record, this.runtime));
    known?.replace();
  }

  #remove(name: string): void {
    this.#agents.get(name)?.vanish();
    for (const [each, agent] of this.#agents) {
      if (!agent.gone.aborted || agent.calls > 0) continue;
      this.#agents.delete(each);
      agent.retire();
    }
  }

  #notify(): void {
    const changed = this.#changed;
    this.#changed = createDeferred<void>();
    changed.resolve();
  }
}
