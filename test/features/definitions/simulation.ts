/** Random deploys, compared after each step with a model of docs/operating/deployment.md. */
import { expect } from "vitest";
import type { Random } from "../../../src/base/values/random.ts";
import { createSeededRandom } from "../../../src/testing/seeded-random.ts";
import { noteEvents } from "../../support/events.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import {
  countOf,
  createFleet,
  type Fleet,
  type Process,
  type Release,
  type Role,
} from "./fleet.ts";

const CODES = 4;
const LIVE_MAX = 3;

interface Member {
  readonly role: Role;
  readonly code: number;
  readonly version: number;
}

type Kind = "schedule" | "limit" | "type";

/** What the manual says of one record. */
class Model {
  code: number | undefined;
  version = 0;
  byHand: number | undefined;
  readonly live = new Set<Member>();
  readonly #seen = new Set<number>();
  readonly #overtaken = new Set<Member>();
  /** Workers that found only the defaults of a task type, and so never compare it. */
  readonly #unaware = new Set<Member>();
  readonly #kind: Kind;
  #hasRun = false;

  constructor(kind: Kind) {
    this.#kind = kind;
  }

  open(member: Member): void {
    const { code } = member;
    const version = this.#versionOf(member);
    const isNew = !this.#seen.has(code);
    if (this.#kind === "type" && !isNew && this.#seen.size === 1) this.#unaware.add(member);
    if (version < this.version || (version === this.version && !isNew)) return;
    [this.code, this.version] = [code, version];
    this.#hasRun = false;
    if (!isNew) return;
    this.#seen.add(code);
    this.byHand = undefined;
    for (const each of this.live) this.#overtaken.add(each);
  }

  /** The checks of these members. */
  check(members: Iterable<Member>): void {
    for (const member of members) {
      const agree = [...this.live].every(({ code }) => code === member.code);
      if (!this.live.has(member) || this.#unaware.has(member)) continue;
      const isAble = !this.#isOvertaken(member) && this.#versionOf(member) === this.version;
      if (agree && isAble && this.code !== member.code) {
        this.code = member.code;
        this.#hasRun = false;
      }
      if (this.code === member.code) this.#hasRun = true;
    }
  }

  /** What the finding must say; `undefined` if there must be none. */
  reason(): RegExp | undefined {
    const differing = [...this.live].filter(({ code }) => code !== this.code);
    if (differing.length === 0) return undefined;
    const isLower = (member: Member) => this.#versionOf(member) < this.version;
    const reasons = differing.map((member) => {
      if (isLower(member)) return "higher version";
      if ([...this.live].some(({ code }) => code !== member.code)) return "different definition";
      const isAble = (each: Member) => !isLower(each) && !this.#isOvertaken(each);
      return differing.some(isAble) ? "yet to store" : "already running";
    });
    return new RegExp(reasons.join("|"));
  }

  #isOvertaken(member: Member): boolean {
    return this.#overtaken.has(member) && !this.#hasRun;
  }

  #versionOf({ version }: Member): number {
    return this.#kind === "schedule" ? version : 0;
  }
}

class Deploys {
  readonly #fleet: Fleet;
  readonly #random: Random;
  readonly #older: Release | undefined;
  readonly #live = new Map<Member, Process>();
  readonly #schedule = new Model("schedule");
  readonly #limit = new Model("limit");
  readonly #type = new Model("type");
  readonly #steps: string[] = [];

  constructor(fleet: Fleet, random: Random, older: Release | undefined) {
    this.#fleet = fleet;
    this.#random = random;
    this.#older = older;
    this.#type.open({ role: "worker", code: 0, version: 0 });
  }

  async step(isFirst: boolean): Promise<void> {
    const choice = isFirst ? 0 : this.#below(10);
    if (choice < 4 && this.#live.size < LIVE_MAX) await this.#start();
    else if (choice < 7) await this.#stop();
    else if (choice < 8) await this.#setByHand();
    else await this.#minute();
    await this.#compare();
  }

  get #models(): Model[] {
    return [this.#schedule, this.#limit, this.#type];
  }

  #below(bound: number): number {
    return Number.parseInt(this.#random.hex(4), 16) % bound;
  }

  async #start(): Promise<void> {
    const role = (["worker", "worker", "beat", "producer"] as const)[this.#below(4)] as Role;
    // Mostly code that runs already, so that the processes often agree.
    const [like] = this.#below(2) === 0 ? this.#live.keys() : [];
    const code = like?.code ?? this.#below(CODES);
    const version = Math.max(0, this.#schedule.version + ([1, -1][this.#below(10)] ?? 0));
    const release = this.#below(3) === 0 ? this.#older : undefined;
    const member = { role, code, version };
    this.#steps.push(`start ${JSON.stringify(member)}${release ? " of the older release" : ""}`);
    const process = await this.#fleet.start(role, code, { version, ...(release && { release }) });
    const models = role === "worker" ? this.#models : [this.#schedule, this.#limit];
    for (const model of models) model.open(member);
    if (role === "producer") return process.stop();
    this.#live.set(member, process);
    for (const model of models) {
      model.live.add(member);
      model.check([member]);
    }
  }

  async #stop(): Promise<void> {
    const [member, process] = [...this.#live][this.#below(this.#live.size || 1)] ?? [];
    if (!member || !process) return;
    this.#steps.push(`stop ${JSON.stringify(member)}`);
    await process.stop();
    this.#live.delete(member);
    for (const model of this.#models) model.live.delete(member);
  }

  async #setByHand(): Promise<void> {
    const running = 20 + this.#below(5);
    this.#steps.push(`set ${running}`);
    await this.#fleet.app.limits.set("bill", { running });
    this.#limit.byHand = running;
  }

  async #minute(): Promise<void> {
    this.#steps.push("a minute");
    await this.#fleet.minute();
    for (const model of this.#models) model.check(model.live);
  }

  async #compare(): Promise<void> {
    const story = this.#steps.join("\n");
    expect(await this.#fleet.stored(), story).toEqual({
      schedule: this.#schedule.code,
      count: this.#limit.byHand ?? countOf(Number(this.#limit.code)),
      type: this.#type.code,
    });
    const reasons = [this.#limit, this.#schedule].map((model) => model.reason());
    const expected = reasons.flatMap((reason) => (reason ? [expect.stringMatching(reason)] : []));
    expect((await this.#fleet.findings()).sort(), story).toEqual(expected);
  }
}

/** Takes so many random steps. With `older`, some of the processes have that release. */
export async function simulateDeploys(seed: number, steps: number, older?: Release): Promise<void> {
  await using fleet = await createFleet();
  if (older) await useThirdLayout(fleet.world.store);
  using ticks = noteEvents("etask:schedule:ticked");
  const deploys = new Deploys(fleet, createSeededRandom(seed), older);
  for (let step = 0; step < steps; step += 1) await deploys.step(step === 0);
  const instants = ticks.seen.map(({ tick }) => tick);
  expect(new Set(instants).size).toBe(instants.length);
  expect(ticks.seen.filter(({ lateMs }) => lateMs > 1_000)).toEqual([]);
  expect(fleet.skipped("nightly")).toEqual([]);
}
