/** A simulated node with its agent, through all of its lives. */

import type { Clock } from "../../src/base/time/clock.ts";
import { stoppedError } from "../../src/kinds/command/stopped-error.ts";
import { Agent } from "../../src/kinds/rpc/agent.ts";
import type { AgentCall } from "../../src/kinds/rpc/agent-method.ts";
import { resolveAgentOptions } from "../../src/kinds/rpc/agent-options.ts";
import type { Process } from "../network/network.ts";
import { type ActorWorld, beginLife, type SimLife } from "../world/actor.ts";
import type { Victim } from "../world/incidents.ts";
import type { Job } from "./job.ts";
import type { Journal, MethodRun } from "./journal.ts";
import { checkAlone } from "./reboot-check.ts";
import { isStubbornProgram, LACKS_SCRUB, rackOf, work } from "./tasks.ts";
import type { Wires } from "./wires.ts";

/** What the nodes of a world share. */
export interface NodeWorld extends Pick<ActorWorld, "seed" | "network"> {
  readonly wires: Wires;
  readonly journal: Journal;
}

/** One node. */
export class SimNode implements Victim {
  readonly name: string;
  process: Process | undefined;
  /** It does not start again until it is repaired. */
  isBroken = false;
  /** Its work starts, and fails at once. */
  isFailing = false;
  /** Set while it cannot start the program of its work. */
  startError: (() => Error) | undefined;
  readonly #with: NodeWorld;
  readonly #callsMax: number;
  #lives = 0;
  #skewMs = 0;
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
    if (this.process?.dead === false || this.isBroken) return;
    const { wires, network } = this.#with;
    this.#lives += 1;
    const life = beginLife(this.#with, `${this.name}.${this.#lives}`, this.#skewMs);
    const { process, clock, random, store } = life;
    network.scheduler.note(`${process.name} is born`);
    this.process = process;
    this.#agent = undefined;
    const methods = this.#methods(life);
    const given = { store, name: this.name, methods, callsMax: this.#callsMax, clock, random };
    const labels = { rack: rackOf({ node: this.name }) };
    const options = resolveAgentOptions({ ...given, labels, idle: false, drain: "2s" });
    const serve = async () => {
      const agent = new Agent(options, store, wires.dialFor(process));
      this.#agent = await agent.start(wires.listenFor(process, this.address));
    };
    const again = () => void serve().catch(() => clock.after(500, again));
    again();
  }

  /** Starts a broken node, or a new machine with its name: an agent keeps nothing on disk. */
  repair(): void {
    this.isBroken = false;
    this.start();
  }

  kill(): void {
    const { process } = this;
    if (!process || process.dead) return;
    this.#with.network.scheduler.note(`${process.name} is killed`);
    process.dead = true;
    for (const watch of [...process.watches]) watch.forget();
  }

  /** Stops the agent. Every other process `livesOn` until its methods have ended. */
  async stop({ livesOn = this.#lives % 2 === 1 } = {}): Promise<void> {
    const { process } = this;
    await this.#agent?.stop();
    if (livesOn) await this.#outliveMethods(process);
    if (process === this.process) this.kill();
  }

  setSkew(ms: number): void {
    this.#skewMs = ms;
    if (this.process) this.process.skewMs = ms;
  }

  async #outliveMethods(process: Process | undefined): Promise<void> {
    const { journal, network } = this.#with;
    const isBusy = () => journal.runs.some(({ life, end }) => life === process && !end);
    while (!process?.dead && isBusy()) {
      await new Promise<void>((resolve) => network.scheduler.after(1_000, resolve));
    }
  }

  #methods({ process: life, clock }: SimLife) {
    const { journal } = this.#with;
    const startOf = (job: Job, { task: id, fence, signal }: AgentCall) => {
      return { id, fence, signal, job, life, node: this.name };
    };
    const works = (job: Job, call: AgentCall) =>
      journal.during(startOf(job, call), async (run) => {
        call.log(`begins ${run.number}`);
        run.isFailedByNode = this.isFailing;
        if (this.isFailing) throw new Error("The node fails.");
        const result = await work(job, clock, call.signal);
        call.log(`ends ${run.number}`);
        if (call.signal.aborted && isStubbornProgram(run)) {
          const end = { exitCode: 0, signal: undefined };
          throw stoppedError(call.signal.reason, "work", end, { stdout: "done", stderr: "" });
        }
        return result;
      });
    const starts = (job: Job, call: AgentCall) =>
      this.startError ? Promise.reject(this.startError()) : works(job, call);
    return {
      work: starts,
      ...(this.name !== LACKS_SCRUB && { scrub: starts }),
      reboot: (job: Job, call: AgentCall) =>
        journal.during(startOf(job, call), (run) => this.#reboot(run, call, clock)),
    };
  }

  async #reboot(run: MethodRun, call: AgentCall, clock: Clock): Promise<number> {
    const { network, journal, wires } = this.#with;
    const { ms, isRough, breaksNode, withinMs, serial } = run.job;
    const interrupt = serial % 3 === 0;
    await call.endsAgent({ within: withinMs, interrupt });
    if (!interrupt) checkAlone(journal, run);
    journal.reboots(run);
    this.isBroken ||= breaksNode;
    clock.after(10, async () => {
      if (isRough) wires.silence(this.address, ms);
      if (isRough) this.kill();
      else await this.stop({ livesOn: false });
      network.scheduler.after(ms, () => this.start());
    });
    return serial;
  }
}
