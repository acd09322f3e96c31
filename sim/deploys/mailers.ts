/**
 * Workflows that enqueue mails outside of steps, beside those of a world with deploys. They share
 * its workers and its faults. Their second version adds a mail, or has a bug until the deploys end.
 *
 * - D12: a workflow that has succeeded has enqueued each of its mails.
 * - D13: it enqueues none more often than once, plus once for each attempt that was lost, threw,
 *   snoozed, or ended before the first step or before the store had its mail.
 */
import { fieldsIn } from "../../src/base/values/json.ts";
import type { WatchBatch } from "../../src/store/store.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { snooze } from "../../src/task/define/outcome.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";
import { hasSteps, lossesOf } from "../../src/task/records/current.ts";
import type { StateRecord } from "../../src/task/records/state-record.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import type { Network } from "../network/network.ts";
import type { Actor } from "../world/actor.ts";
import { Incidents } from "../world/incidents.ts";
import type { Version } from "./changes.ts";
import type { DeployCheck } from "./deploy-check.ts";

const KINDS = ["mail", "mail", "same mail", "list", "step", "sleep", "sleep"] as const;
const RARE_KINDS = ["throw", "snooze", "added mail", "bug"] as const;
const MAILERS = 4;
const CRASH_CHANCE = 0.1;
const TASK_KEY = /^task\/([^/#]+)#(spec|state)$/;

type Kind = (typeof KINDS | typeof RARE_KINDS)[number];

/** One workflow, and what the check knows of it. */
interface Mailer {
  readonly program: readonly Kind[];
  /** How often each text was enqueued. */
  readonly mails: Map<string, number>;
  /** The places at which it has thrown or snoozed. Each does so once. */
  readonly interrupted: Set<number>;
  /** The attempts after which its mails may repeat, besides the lost ones. */
  excuses: number;
  losses: number;
  state?: StateRecord;
}

function programOf(chance: Chance): Kind[] {
  const next = () => chance.pick<Kind>(chance.happens(0.15) ? RARE_KINDS : KINDS);
  return Array.from({ length: chance.between(4, 10) }, next);
}

/** The mails of a statement that both versions send. */
function textsOf(kind: Kind, place: number): string[] {
  if (kind === "list") return [`${place}a`, `${place}b`];
  if (kind === "same mail") return ["same"];
  return kind === "mail" ? [`${place}`] : [];
}

/** The mailers of one world. */
export class Mailers {
  readonly #mailers = new Map<string, Mailer>();
  readonly #network: Network;
  readonly #check: DeployCheck;
  readonly #deploysMs: number;
  #onMail = () => {};

  constructor(network: Network, check: DeployCheck, deploysMs: number) {
    this.#network = network;
    this.#check = check;
    this.#deploysMs = deploysMs;
    network.listen((batch) => this.#step(batch));
  }

  /** Lets the user start them in the first half of the deploys. */
  plan(user: Actor, seed: number): void {
    const chance = chanceFor(seed, "mailers");
    for (let count = 0; count < MAILERS; count += 1) {
      const id = `mailer${count}`;
      const program = programOf(chance);
      const counts = { excuses: 0, losses: 0 };
      this.#mailers.set(id, { program, mails: new Map(), interrupted: new Set(), ...counts });
      const start = () => user.app?.tasks.enqueue("mailer", null, { id }).catch(() => {});
      this.#network.scheduler.after(chance.between(0, this.#deploysMs / 2), start);
    }
  }

  /** Kills some workers just after they have enqueued a mail, before they can store its note. */
  planCrashes(workers: readonly Actor[], seed: number): void {
    const { scheduler } = this.#network;
    const chance = chanceFor(seed, "crashes of mailers");
    const victims = new Map(workers.map((each) => [each.name, each]));
    const incidents = new Incidents(this.#network, victims, chance);
    this.#onMail = () => {
      const [actor = ""] = this.#network.writer?.process.name.split(".") ?? [];
      if (scheduler.now >= this.#deploysMs || !chance.happens(CRASH_CHANCE)) return;
      const crash = () => incidents.happen({ kind: "kill", actor, ms: 200, at: scheduler.now });
      scheduler.after(chance.between(0, 2), crash);
    };
  }

  /** The definitions for one life of a process. */
  tasksOf(versionNow: () => Version): BaseTask[] {
    const mail = defineTask({ name: "mail", run: (_: readonly string[]) => {} });
    const retry = { attempts: 20, delay: "300ms" } as const;
    const run = (_: null, ctx: TaskContext) => this.#run(ctx, versionNow(), mail);
    return [mail, defineTask({ name: "mailer", retry, run })] as BaseTask[];
  }

  async #run(ctx: TaskContext, version: Version, mail: BaseTask<readonly string[], void>) {
    const { program, interrupted } = this.#mailers.get(ctx.id) as Mailer;
    const send = (text: string) => mail.delay([ctx.id, text]);
    // The world's recorder marks each call of `delayMany`, which would make it another call.
    const sendAll = (texts: string[]) =>
      ctx.app.tasks.enqueueMany(
        "mail",
        texts.map((text) => ({ input: [ctx.id, text] })),
      );
    const hasBug = version === 1 && this.#network.scheduler.now < this.#deploysMs;
    for (const [place, kind] of program.entries()) {
      const texts = textsOf(kind, place);
      if (kind === "list") await sendAll(texts);
      else if (texts[0]) await send(texts[0]);
      if (kind === "added mail" && version === 1) await send(`added ${place}`);
      if (kind === "step") await ctx.step(`step ${place}`, () => {});
      if (kind === "sleep") await ctx.sleep(`sleep ${place}`, 100 * (place + 1));
      if (kind === "bug" && hasBug) throw new Error("A bad deploy.");
      if ((kind !== "throw" && kind !== "snooze") || interrupted.has(place)) continue;
      interrupted.add(place);
      if (kind === "throw") throw new Error("Not yet.");
      return snooze("200ms");
    }
    return undefined;
  }

  #step({ events }: WatchBatch): void {
    for (const event of events) {
      const [, id = "", part] = TASK_KEY.exec(event.key) ?? [];
      if (event.type !== "put" || !part) continue;
      const { value, createRevision, modRevision } = event.entry;
      const { name, input, ...state } = fieldsIn(value);
      if (part === "state") this.#moved(id, state as unknown as StateRecord);
      else if (name === "mail" && createRevision === modRevision) {
        const [from, text] = input as [string, string];
        const mailer = this.#mailers.get(from) as Mailer;
        mailer.mails.set(text, (mailer.mails.get(text) ?? 0) + 1);
        if (mailer.state && mailer.state.state !== "running") mailer.excuses += 1;
        this.#onMail();
      }
    }
  }

  #moved(id: string, next: StateRecord): void {
    const mailer = this.#mailers.get(id);
    if (!mailer) return;
    const before = mailer.state;
    mailer.state = next;
    if (before?.state !== "running" || next.state === "running") return;
    if (next.state === "succeeded") this.#judge(id, mailer);
    // Only a sleep, a pause and a return to the queue are no doing of the handler.
    const isRedone = next.state === "scheduled" && !next.asleep && next.pausedAt === undefined;
    // A worker that is killed while it stops counts against no task, but `by` names the rescuer.
    if (lossesOf(next) > lossesOf(before) || next.by !== undefined) mailer.losses += 1;
    else if (isRedone || !hasSteps(next)) mailer.excuses += 1;
  }

  #judge(id: string, { program, mails, excuses, losses }: Mailer): void {
    const wanted = program.flatMap(textsOf);
    for (const text of new Set([...wanted, ...mails.keys()])) {
      const least = wanted.filter((each) => each === text).length;
      const count = mails.get(text) ?? 0;
      const what = `the mail ${text} is enqueued ${count} times by: ${program.join(", ")}`;
      if (count < least) this.#check.fail("D12", id, what);
      if (count > Math.max(1, least) * (1 + excuses + losses)) this.#check.fail("D13", id, what);
    }
    const { played } = this.#check;
    const scene = losses > 0 ? "mailer after a crash" : "mailer";
    played.set(scene, (played.get(scene) ?? 0) + 1);
  }
}
