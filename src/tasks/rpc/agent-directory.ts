/**
 * The live agents of a store as one process sees them, from a single watch.
 *
 * All tasks that call agents of a store share one directory. It follows the keys under `agent/`
 * while somebody uses it and for {@link LINGER_MS} afterwards, so that successive calls cost no
 * listing; then it drops everything and closes its connections. The incarnation identifies one life
 * of an agent. Calls are notified when their agent's key goes, and when another life has taken its
 * name. An agent without a key is remembered as long as it has calls.
 *
 * While the store is away, the directory stays as it was: an agent that cannot reach the store
 * keeps its lease for a while, and calls under way do not need the store. When the store is closed,
 * the directory ends. Its watch and its timers do not keep a process alive.
 */
import { type CancelTimer, systemClock } from "../../base/clock.ts";
import { createDeferred, type Deferred } from "../../base/deferred.ts";
import { isEtaskError } from "../../base/errors.ts";
import { type LoopWorld, runLoop } from "../../base/loop.ts";
import { systemRandom } from "../../base/random.ts";
import type { Entry, Store, WatchBatch } from "../../store/store.ts";
import { type AgentChoice, agentIn, agentOfKey, followAgents } from "../../task/live-agents.ts";
import { KnownAgent } from "./known-agent.ts";

const LINGER_MS = 5_000;

const directories = new WeakMap<Store, AgentDirectory>();

/** Finds live agents, and is shared by all callers of a store. */
export class AgentDirectory {
  readonly world: LoopWorld;
  readonly #store: Store;
  readonly #agents = new Map<string, KnownAgent>();
  #users = 0;
  #following: AbortController | undefined;
  #known = false;
  #changed: Deferred<void> = createDeferred<void>();
  #cancelLinger: CancelTimer = () => {};

  constructor(store: Store, world: LoopWorld) {
    this.#store = store;
    this.world = world;
  }

  /** The directory of a store. */
  static of(store: Store): AgentDirectory {
    const known = directories.get(store);
    if (known) return known;
    const world = { clock: systemClock, random: systemRandom };
    const directory = new AgentDirectory(store, world);
    directories.set(store, directory);
    return directory;
  }

  /** Whether the agents have been listed. */
  get known(): boolean {
    return this.#known;
  }

  /** Follows the agents until the returned function is called. */
  use(): () => void {
    this.#users += 1;
    this.#cancelLinger();
    this.#following ??= this.#follow();
    let used = true;
    return () => {
      if (!used) return;
      used = false;
      this.#users -= 1;
      if (this.#users > 0) return;
      this.#cancelLinger = this.world.clock.after(LINGER_MS, () => this.close());
    };
  }

  /** The live agents that match a choice, including those that are leaving. */
  find(choice: AgentChoice): readonly KnownAgent[] {
    if (typeof choice === "string") {
      const agent = this.#agents.get(choice);
      return agent ? [agent] : [];
    }
    const labels = Object.entries(choice.labels);
    return [...this.#agents.values()].filter(({ record }) =>
      labels.every(([name, value]) => record.labels[name] === value),
    );
  }

  /** The agent with this name, if it has a key now. */
  get(name: string): KnownAgent | undefined {
    const agent = this.#agents.get(name);
    return agent?.gone.aborted ? undefined : agent;
  }

  /** Resolves at the next change, or when the agents have been listed. */
  get changed(): Promise<void> {
    return this.#changed.promise;
  }

  /** Drops everything; the next use starts again. */
  close(): void {
    this.#following?.abort();
    this.#following = undefined;
    this.#known = false;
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
    const done = runLoop("agents", this.world, signal, async () => {
      try {
        await followAgents(this.#store, sink, signal, this.world.clock);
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
    const seen = new Set(entries.map(({ key }) => agentOfKey(key)));
    for (const name of [...this.#agents.keys()]) if (!seen.has(name)) this.#remove(name);
    for (const entry of entries) this.#put(entry);
    this.#known = true;
    this.#tell();
  }

  #apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#put(event.entry);
      else this.#remove(agentOfKey(event.key));
    }
    if (events.length > 0) this.#tell();
  }

  #put(entry: Entry): void {
    const name = agentOfKey(entry.key);
    const record = agentIn(entry);
    const known = this.#agents.get(name);
    if (record && known?.record.incarnation === record.incarnation) {
      known.see(entry.modRevision, record);
      return;
    }
    this.#agents.delete(name);
    if (record) this.#agents.set(name, new KnownAgent(name, entry.modRevision, record));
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

  #tell(): void {
    const changed = this.#changed;
    this.#changed = createDeferred<void>();
    changed.resolve();
  }
}
