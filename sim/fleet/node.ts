/** A simulated node with its agent, through all of its lives; and the tasks that call it. */
import type { Clock } from "../../src/base/clock.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import { Agent } from "../../src/tasks/rpc/agent.ts";
import type { AgentCall } from "../../src/tasks/rpc/agent-method.ts";
import { resolveAgentOptions } from "../../src/tasks/rpc/agent-options.ts";
import { rpcTask } from "../../src/tasks/rpc/rpc-task.ts";
import type { Process } from "../network/network.ts";
import { type ActorWorld, beginLife } from "../world/actor.ts";
import type { Victim } from "../world/incidents.ts";
import type { NodeCheck } from "./node-check.ts";
import type { Wires } from "./wires.ts";

/** The input of every task. */
export interface Job {
  readonly node: string;
  readonly ms: number;
  /** The method ignores its signal; a reboot kills its agent. */
  readonly isRough: boolean;
  readonly fails: boolean;
}

/** What the nodes of a world share. */
export interface NodeWorld extends Pick<ActorWorld, "seed" | "network"> {
  readonly wires: Wires;
  readonly check: NodeCheck;
}

/** The kinds of tasks. `work` and `format` share a limit of two; one node reboots at a time. */
export function fleetTasks(clock: Clock, process: Process, check: NodeCheck): BaseTask[] {
  const agent = ({ node }: Job) => node;
  const limit = { across: "disks", running: 2 };
  const retry = { attempts: 3, delay: 200 };
  const tasks = [
    rpcTask({ name: "work", agent, method: "work", limit, retry }),
    rpcTask({ name: "format", agent, method: "work", limit, retry, atMostOnce: true }),
    rpcTask({ name: "reboot", agent, method: "reboot", limit: { running: 1 }, atMostOnce: true }),
    rpcTask({ name: "window", agent, method: "work", expiresIn: "4s", limit: { unfinished: 2 } }),
    rpcTask({ name: "timed", agent, method: "work", limit, retry, timeout: { hard: "2s" } }),
    rpcTask({ name: "plain", agent, method: "work" }),
    rpcTask<Job>({ name: "any", agent: { labels: {} }, method: "work", retry, atMostOnce: true }),
    defineTask({
      ...{ name: "pay", atMostOnce: true, retry },
      run: (job: Job, { id, signal }) =>
        check.during(id, process, signal, () => work(job, clock, signal)),
    }),
  ];
  return tasks as unknown as BaseTask[];
}

async function work({ ms, isRough, fails }: Job, clock: Clock, signal: AbortSignal) {
  await clock.sleep(ms, isRough ? undefined : signal);
  if (fails) throw new Error("It fails.");
  return "done";
}

/** One node. */
export class SimNode implements Victim {
  readonly name: string;
  process: Process | undefined;
  readonly #with: NodeWorld;
  readonly #callsMax: number;
  #lives = 0;
  #agent: Agent | undefined;

  constructor(world: NodeWorld, name: string, callsMax: number) {
    this.#with = world;
    this.name = name;
    this.#callsMax = callsMax;
  }

  get address(): string {
    return `${this.name}:4600`;
  }

  start(): void {
    if (this.process?.dead === false) return;
    const { wires, check } = this.#with;
    this.#lives += 1;
    const { process, clock, random, store } = beginLife(
      this.#with,
      `${this.name}.${this.#lives}`,
      0,
    );
    this.process = process;
    this.#agent = undefined;
    const methods = {
      work: (job: Job, { task, signal }: AgentCall) =>
        check.during(task, process, signal, () => work(job, clock, signal)),
      reboot: (job: Job, call: AgentCall) =>
        check.during(call.task, process, call.signal, () => this.#reboot(job, call, clock)),
    };
    const given = { store, name: this.name, methods, callsMax: this.#callsMax, clock, random };
    const options = resolveAgentOptions({ ...given, idle: false, drain: "2s" });
    const serve = async () => {
      const agent = new Agent(options, store, wires.dialFor(process));
      this.#agent = await agent.start(wires.listenFor(process, this.address));
    };
    const again = () => void serve().catch(() => clock.after(500, again));
    again();
  }

  kill(): void {
    const { process } = this;
    if (!process || process.dead) return;
    this.#with.network.scheduler.note(`${process.name} is killed`);
    process.dead = true;
    for (const watch of [...process.watches]) watch.forget();
  }

  async stop(): Promise<void> {
    const { process } = this;
    await this.#agent?.stop();
    if (process === this.process) this.kill();
  }

  setSkew(): void {}

  async #reboot({ ms, isRough }: Job, call: AgentCall, clock: Clock): Promise<void> {
    const { network, check, wires } = this.#with;
    await call.endsAgent({ within: "2m" });
    check.goesDown(call.task, this.name);
    clock.after(10, async () => {
      if (isRough) wires.silence(this.address, ms);
      if (isRough) this.kill();
      else await this.stop();
      network.scheduler.after(ms, () => this.start());
    });
  }
}
