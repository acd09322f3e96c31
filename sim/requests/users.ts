/** The users of a world: they call etask directly, in transactions and from SQL, and erase. */

import type { App } from "../../src/app/app.ts";
import { StoreError } from "../../src/store/store-errors.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import type { Process } from "../network/network.ts";
import { jsonOf } from "../recording/recorder.ts";
import type { Actor } from "../world/actor.ts";
import type { Transaction } from "./database.ts";
import { beginErasure } from "./erase-check.ts";
import type { Answer } from "./journal.ts";
import { Orders, type Topic } from "./orders.ts";
import { type Call, claimOption, NOTE, type Order } from "./tasks.ts";
import type { World } from "./world.ts";

/** More than one page of requests. */
const LARGE = 100;
/** Enough enqueues of one id or key to share a commit. */
const BURST = 8;
const OPEN_MS = [0, 0, 0, 20, 500, 4_000];
const PAUSE_MS = [0, 0, 0, 5, 300];

/** Plans and makes the calls of one world. */
export class Users {
  /** What is under way, each with its process. */
  readonly #busy = new Set<{ readonly what: string; readonly life: Process | undefined }>();
  readonly #world: World;
  readonly #chance: Chance;
  readonly #orders: Orders;

  constructor(world: World) {
    this.#world = world;
    this.#chance = chanceFor(world.seed, "users");
    this.#orders = new Orders(this.#chance, world.tenants);
  }

  /** What living processes have not finished. */
  get unfinished(): string[] {
    return [...this.#busy].filter(({ life }) => !life?.dead).map(({ what }) => what);
  }

  /** Plans the first `ms`. */
  plan(ms: number): void {
    const chance = this.#chance;
    const at = (act: () => Promise<void>) =>
      this.#world.scheduler.after(chance.between(200, ms), () => void act());
    for (let count = 4 + chance.below(6); count > 0; count -= 1) at(() => this.#visit());
    if (chance.happens(0.1)) at(() => this.#visit(LARGE));
    const bursts = this.#world.seed % 4 === 0 ? 3 : 0;
    for (let count = 0; count < bursts; count += 1) at(() => this.#visit(BURST));
    if (chance.happens(0.3)) at(() => this.#erase(chance.pick(this.#world.tenants)));
  }

  /** Runs `act` in a process, if that is up. */
  async run(what: string, actor: Actor | undefined, act: (app: App) => Promise<void>) {
    if (actor && !actor.app) return;
    const busy = { what, life: actor?.process };
    this.#busy.add(busy);
    await act(actor?.app as App).finally(() => this.#busy.delete(busy));
  }

  /** A transaction, and then calls about the same things, each from any process. */
  async #visit(size?: number): Promise<void> {
    const chance = this.#chance;
    const topic = this.#orders.topic();
    await this.#transact(topic, size ?? 1 + chance.below(4));
    for (let count = chance.below(4); count > 0; count -= 1) {
      await this.#sleep(chance.pick(PAUSE_MS));
      if (chance.happens(0.1)) await this.#erase(topic.tenant);
      else if (chance.happens(0.3)) await this.#transact(topic, 1 + chance.below(2));
      else {
        const actor = chance.pick(this.#world.producers);
        const order = this.#orders.next(topic, { hasTypes: this.#hasTypes(actor), isDirect: true });
        await this.run("a call", actor, async () => void (await this.#call(actor, order, topic)));
      }
    }
  }

  /** Without a process, the calls come from SQL. If its process dies, it never commits. */
  #transact(topic: Topic, size: number): Promise<void> {
    const { database, producers, scheduler } = this.#world;
    const chance = this.#chance;
    const actor = chance.happens(0.35) ? undefined : chance.pick(producers);
    const life = actor?.process;
    return this.run("a transaction", actor, async () => {
      const tx = database.begin();
      let commits = chance.happens(0.85);
      for (let count = 0; count < size; count += 1) {
        // Without ids to signal or cancel, most calls are enqueues.
        const own = size === BURST ? { ...topic, ids: [] } : topic;
        const about = chance.happens(size === LARGE ? 0.7 : 0.2) ? this.#orders.topic() : own;
        const order = this.#orders.next(about, { hasTypes: this.#hasTypes(actor), isSql: !actor });
        if (!actor) this.#callInSql(order, about, tx);
        else if (actor.process !== life || !(await this.#call(actor, order, about, tx))) {
          commits = false;
          break;
        }
      }
      await this.#sleep(chance.pick(OPEN_MS), life);
      if (commits) database.commit(tx);
      else tx.state = "rolled back";
      scheduler.note(`transaction ${tx.xid} is ${tx.state}`);
    });
  }

  /** Returns whether the caller knows what has happened. A process that stops makes no call. */
  async #call(actor: Actor, order: Order, topic: Topic, tx?: Transaction): Promise<boolean> {
    const { journal } = this.#world;
    const { app, process } = actor;
    if (!app || !process) return false;
    const call = journal.begin(order, tx);
    journal.note(call, `begins in ${process.name}, ${textOf(call)}`);
    const [requests, doubts] = [tx?.requests.length ?? 0, process.doubts];
    const deposits = tx?.deposits.length;
    const isKept = process.link?.span() ?? (() => true);
    call.isKept = isKept;
    const answer: Answer = await this.#send(app, call).then(
      (task) => ({ task }),
      (error: unknown) => ({ error }),
    );
    journal.note(call, "task" in answer ? `returns ${answer.task}` : `throws ${answer.error}`);
    if (tx && tx.requests.length > requests) journal.requests(call, tx);
    call.isDeposit = tx?.deposits.length !== deposits;
    if ("task" in answer) {
      if (tx) call.id = answer.task;
      if (call.name) topic.ids.push(answer.task);
    } else if (answer.error instanceof StoreError) call.isRefused = answer.error.applied === "no";
    else call.isRefused = process.doubts === doubts;
    if (!isKept()) call.isRefused = false;
    else if (!call.isRequest) journal.events.emit("answer", call, answer);
    return "task" in answer || call.isRefused === true;
  }

  /** Returns the id of the task. */
  async #send(app: App, call: Call): Promise<string> {
    const { op, name = "", id = "", tx } = call;
    const [payload, inTx] = [payloadOf(call), tx ? { tx: tx as never } : {}];
    const task = this.#world.definitions.get(app)?.find((each) => each.name === name);
    const options = { ...(task ? call.id && { id } : optionsByName(call)), ...inTx };
    if (op === "enqueue") return (await app.tasks.enqueue(name, payload, options)).id;
    if (op === "signal") await app.tasks.signal(id, NOTE, payload, inTx);
    else if (op === "cancel") await app.tasks.cancel(id, { reason: `${call.number}`, ...inTx });
    else if (op === "remove") await app.tasks.remove(id);
    else await task?.signalOrStart(payload, NOTE, payload, { ...options, id });
    return id;
  }

  /** Leaves what `request()` in `src/store/postgres/sql/request-functions.ts` does. */
  #callInSql(order: Order, topic: Topic, tx: Transaction): void {
    const { journal, database, scheduler } = this.#world;
    const call = journal.begin(order, tx);
    const { op, name, number } = call;
    const payload = payloadOf(call);
    // SQL does not check the fields of `retry`.
    call.isInvalid = this.#chance.happens(0.05) && name !== undefined;
    const mistake = call.isInvalid && { retry: { attempts: "many" } };
    const options = name ? { ...optionsByName(call), ...mistake } : { reason: `${number}` };
    const hasSignal = op === "signal" || op === "signalOrStart";
    const sql = { ...(name && { input: payload }), ...(hasSignal && { value: payload }) };
    call.id ??= `sql-${number}`;
    const at = Math.floor(EPOCH_MS + scheduler.now);
    const record = {
      op,
      name,
      id: call.id,
      ...(hasSignal && { signal: NOTE.name }),
      options,
      sql,
      at,
    };
    database.leaveRequest(tx, name ? call.id : "", asJsonb(record));
    const { recorder } = this.#world.network;
    const process = recorder.process({ name: `SQL ${number}` });
    const given = { tx: true, ...(name && { input: payload }), value: jsonOf(payload) };
    recorder.call({ process, method: op, subject: call.id, options: given });
    journal.requests(call, tx);
    journal.note(call, `begins in SQL, ${textOf(call)}`);
    if (name) topic.ids.push(call.id);
  }

  #erase(tag: string): Promise<void> {
    const { journal, operator, scheduler, hadFaultSince } = this.#world;
    return this.run("an erasure", operator, async (app) => {
      scheduler.note(`incident: erase ${tag}`);
      const calledAt = scheduler.now;
      const isComplete = beginErasure(journal, tag);
      const isKept = operator.process?.link?.span() ?? (() => true);
      try {
        const { complete, left } = await app.erase({ tag, timeout: "3s" });
        scheduler.note(`incident: erased ${tag}, left: ${left.map(({ id }) => id)}`);
        journal.count(`erase: ${complete ? "complete" : "incomplete"}`);
        if (complete && isKept()) isComplete();
      } catch (error) {
        if (!hadFaultSince(calledAt) || !(error instanceof StoreError)) {
          journal.fail("Q3", tag, `its erasure does not go ahead: ${error}`);
        }
      }
    });
  }

  #hasTypes(actor: Actor | undefined): boolean {
    return actor?.app !== undefined && this.#world.definitions.get(actor.app)?.length !== 0;
  }

  #sleep(ms: number, life?: Process): Promise<void> {
    return new Promise((resolve) => void this.#world.scheduler.after(ms, resolve, { life }));
  }
}

function payloadOf({ number, tenant, key }: Call) {
  return { call: number, tenant, ...(key !== undefined && { key }) };
}

function optionsByName({ name, key, id, tags }: Call): object {
  return { ...claimOption(name, key), ...(id && { id }), ...(tags && { tags }) };
}

function textOf({ name, tenant, tags, tx }: Call): string {
  return `${tx ? `transaction ${tx.xid}` : "directly"}: ${JSON.stringify({ name, tenant, tags })}`;
}

/** PostgreSQL prints a space after each colon. */
function asJsonb(record: object): Uint8Array {
  return Buffer.from(JSON.stringify(record).replaceAll('":', '": '));
}
