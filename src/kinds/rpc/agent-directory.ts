/**
 * A process's in-memory list of the live agents, in which tasks look up the agent to call.
 *
 * Every running agent has a leased key under `agent/` in the store. The directory lists these keys
 * and then watches them. All tasks of a process that use the same store share one directory. It
 * keeps watching for {@link KEEP_IDLE_MS} after its last user, so that successive calls need no new
 * listing. Then it drops its agents and closes their connections.
 *
 * A *life* is one run of an agent, identified by a random `incarnation`. Each life is one
 * `KnownAgent`, through which running calls learn that the agent's key is gone (`vanish`) or that a
 * new life has taken its name (`replace`). An agent whose key is gone stays in the directory until
 * this process's calls to it have ended.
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
const LISTING_TIMEOUT_MS = 10_000;

const REAL_RUNTIME: DialRuntime = { clock: systemClock, random: systemRandom, dial: dialByGrpc };

const directories = new WeakMap<Store, AgentDirectory>();

/** Finds live agents, and is shared by all callers of a store. */
export class AgentDirectory {
  readonly runtime: DialRuntime;
  /**
   * When the store last lost writes, as in a restore, by the monotonic clock. A loss from before
   * this directory was created is dated at its creation.
   */
  lostAt: number = Number.NEGATIVE_INFINITY;
  readonly #store: Store;
  readonly #agents = new Map<string, KnownAgent>();
  #users = 0;
  /** Stops the watch; `undefined` while there is none. */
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

  /** Returns the shared directory of a store, and creates it with `runtime` on the first call. */
  static of(store: Store, runtime: DialRuntime = REAL_RUNTIME): AgentDirectory {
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
    const until = clock.monotonic() + LISTING_TIMEOUT_MS;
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

  /**
   * The agents that have this name or match this selector. Callers check whether they are `open`.
   */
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
   * Returns one particular life of an agent, so that a worker can reconnect to a call that this
   * life has accepted. If its key is gone, a placeholder with the given address is created. Returns
   * `undefined` if another life is now registered under the name.
   *
   * This counts as a call in progress: the caller must call the agent's `end()` afterwards.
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

  /** Replaces the contents of the directory with a complete listing. */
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

  /** Applies a written key: updates the known life, or replaces it if the incarnation differs. */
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

  /** Marks an agent whose key was deleted as gone, and drops all gone agents without calls. */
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
