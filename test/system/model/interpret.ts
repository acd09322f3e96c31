/** Runs a program as the handler of a workflow, the same way on the model and on the engine. */

import { type Ctx, type MapResults, names, type StepOptions, type Try } from "./api.ts";
import type { Answer, Canvas, Leaf, ListRace, Node, Part, Work } from "./program.ts";
import { inLap, plainId } from "./program.ts";

/** Something that was observed. */
export interface Line {
  /** The work or node that it is about. */
  readonly id: string;
  /** `saw` and `finally` come from the handler, so a replay repeats them. */
  readonly what: "start" | "abort" | "end" | "saw" | "finally" | "outcome" | "reuse" | "answer";
  readonly detail: string;
  /** For `saw` this is `ctx.now()`. */
  readonly at: number;
  /** When it was noted. */
  readonly seenAt?: number;
  /** 0, or 1 after a manual retry. */
  readonly round: number;
  /** In the model's trace: how much later it may be in the engine's. */
  readonly slack?: number;
}

/** What may be noted any number of times: in each replay, or in each try. */
export const REPEATED: readonly Line["what"][] = ["saw", "finally", "reuse"];

export interface Host {
  readonly tasks: Readonly<Record<"job" | "child" | Canvas, unknown>>;
  readonly timed: boolean;
  /** What works remember outside the store: the end of a snooze, the tries after a retry. */
  readonly memory: Map<string, number>;
  /** Which work has had an id first, and in which round. Missing if ids are not compared. */
  readonly owners: Map<string, string> | undefined;
  /** Whether its process has died. Functions that it had begun then leave no trace. */
  isDead?(): boolean;
  /** Whether the code has its `since` nodes. */
  isDeployed(): boolean;
  again(input: ChildInput): unknown;
  round(): number;
  now(): number;
  /** The date so many milliseconds after the workflow's creation. */
  dateAt(ms: number): Date;
  /** Called when a try of this work begins, even if it only snoozes. */
  begins?(id: string): void;
  /** Waits. If it `heeds` the signal of its try, it rejects when that aborts. */
  wait(id: string, ms: number, signal?: AbortSignal, heeds?: boolean): Promise<void>;
  snooze(ms: number): unknown;
  promiseRace(parts: readonly unknown[]): Promise<unknown>;
  promiseAll(parts: readonly unknown[]): Promise<unknown>;
  promiseAny(parts: readonly unknown[]): Promise<unknown>;
  note(id: string, what: Line["what"], detail: string, at?: number): void;
}

/** The input and the result of a task. It does the first of the works, and passes on the rest. */
export interface Token {
  readonly works: readonly Work[];
  readonly text: string;
}

export interface ChildInput {
  readonly body: Node;
  readonly text: string;
  /** The laps that are left, with this one. */
  readonly laps?: number | undefined;
}

const hasCode = (error: unknown, code: string): boolean =>
  error instanceof Object && (Object(error).code === code || hasCode(Object(error).cause, code));

/** What a program can tell of an error: the failure at its root. */
export function describe(error: unknown): string {
  const {
    code,
    message = "",
    cause,
    errors = [],
  } = error as { code?: string; message?: string; cause?: unknown; errors?: unknown[] };
  if (code === "SCOPE_CLOSED") return code;
  if (hasCode(error, "UNDO_FAILED")) return "UNDO_FAILED";
  // The rules do not say in which order the rejections of a closed scope reach its combinators.
  if (errors.some((each) => describe(each) === "SCOPE_CLOSED")) return "SCOPE_CLOSED";
  // A stored message of this kind goes on to list the errors.
  if (/promises were rejected/.test(message)) return "none succeeded";
  const own = /boom \w+/.exec(message)?.[0];
  if (own !== undefined) return own;
  if (cause !== undefined) return describe(cause);
  if (code === "TASK_CANCELLED") return code;
  const stopped = code === "ATTEMPT_TIMEOUT" || /time(d )?out|took longer|stopped/i.test(message);
  return stopped ? "stopped" : `unexpected ${code}: ${message}`;
}

async function perform(host: Host, work: Work, text: string, one: Try) {
  const { id, ms, fails = 0, snooze } = work;
  const { signal } = one;
  host.begins?.(id);
  if (snooze !== undefined) {
    const until = host.memory.get(id) ?? host.now() + snooze;
    host.memory.set(id, until);
    if (host.now() < until) return { snoozed: host.snooze(until - host.now()) };
  }
  // The rules leave open whether a snooze counts as a try, and how a manual retry counts.
  const attempt = host.round() === 0 ? one.attempt : (host.memory.get(`${id} tries`) ?? 0) + 1;
  if (host.round() > 0) host.memory.set(`${id} tries`, attempt);
  const label = snooze === undefined ? `try ${attempt}` : "after its snooze";
  const onAbort = () => host.note(id, "abort", label);
  host.note(id, "start", `${label} with ${text}`);
  signal.addEventListener("abort", onAbort);
  try {
    await host.wait(id, ms, signal, !work.stubborn);
  } catch {
    throw new Error("stopped");
  } finally {
    signal.removeEventListener("abort", onAbort);
    host.note(id, "end", label);
  }
  const failing = snooze === undefined ? attempt <= fails : fails > 0;
  if (failing && !(work.heals && host.round() > 0)) throw new Error(`boom ${id}`);
  return undefined;
}

/** A function step. Rule 12: it notes if it has its id from another lap, or from before a retry. */
async function runFunction(host: Host, work: Work, text: string, one: Try): Promise<unknown> {
  const self = `${work.id} in round ${host.round()}`;
  const owner = host.owners?.get(one.id) ?? self;
  if (owner !== self) host.note(work.id, "reuse", `of the id of ${owner}`);
  try {
    return (await perform(host, work, text, one))?.snoozed ?? work.id;
  } finally {
    // A function that is cut off may leave no record, and then keeps its id.
    if (!one.signal.aborted) host.owners?.set(one.id, owner);
  }
}

/**
 * The undo of a step. Its input says how many others have ended, which shows their order, and how
 * many steps the handler has `seen`, which shows how far that was replayed.
 */
function undoOf(host: Host, { undo }: Leaf, seen: () => number): StepOptions {
  if (undo === undefined) return {};
  const run = async (result: unknown, one: Try) => {
    const prefix = `undone in round ${host.round()}: `;
    const own = prefix + undo.work.id;
    const others = [...host.memory.keys()].filter((key) => key.startsWith(prefix) && key !== own);
    const text = `${await shown(result)} after ${others.length} undos and ${seen()} steps`;
    await perform(host, undo.work, text, one).finally(() => {
      if (!host.isDead?.()) host.memory.set(own, 1);
    });
  };
  names.set(run, undo.work.id);
  return {
    undo: run,
    ...(undo.retry && { undoRetry: undo.retry }),
    ...(undo.ifUnsure && { undoIfUnsure: true }),
  };
}

/** The handler of a task without steps. The second part of a group skips one work. */
export async function runJob(host: Host, token: Token, one: Try, skip = 0): Promise<unknown> {
  const [work, ...works] = token.works.slice(skip) as [Work, ...Work[]];
  const pause = await perform(host, work, token.text, one);
  return pause ? pause.snoozed : { works, text: work.id };
}

async function shown(value: unknown): Promise<string> {
  if (typeof value !== "object" || value === null) return String(value);
  if ("text" in value) return String(value.text);
  if ("toArray" in value) {
    const results = value as MapResults;
    return `${results.failed} of ${results.count} failed`;
  }
  if ("reason" in value) return describe(value.reason);
  // The keys of a group may come back in any order.
  const entries = Object.entries(value).sort(([a], [b]) => a.localeCompare(b));
  return `[${await Promise.all(entries.map(([, each]) => shown(each)))}]`;
}

/** One call of a handler. Each node gets the text that the one before it has produced. */
class Call {
  readonly #host: Host;
  readonly #ctx: Ctx;
  #seen = 0;

  constructor(host: Host, ctx: Ctx) {
    this.#host = host;
    this.#ctx = ctx;
  }

  async evaluate(node: Node, text: string): Promise<string> {
    const [host, ctx] = [this.#host, this.#ctx];
    if ("name" in node) return this.#observe(node.id, this.#request(node, text));
    switch (node.kind) {
      case "value":
        return node.id;
      case "throw":
        throw new Error(`boom ${node.id}`);
      case "plain":
        return host.wait(node.id, node.ms).then(() => text);
      case "sequence": {
        let last = text;
        for (const each of node.nodes) last = await this.evaluate(each, last);
        return last;
      }
      case "then": {
        const [first, second] = node.nodes as [Node, Node];
        const head = "name" in first ? this.#request(first, text) : this.evaluate(first, text);
        return head.then(async (value) => this.evaluate(second, await shown(value)));
      }
      case "catch":
        try {
          return await this.evaluate(node.body, text);
        } catch (error) {
          const seen = describe(error);
          return await this.evaluate(node.handler, seen).catch((own: unknown) => {
            // It races with the other rejections of its closed scope.
            throw seen === "SCOPE_CLOSED" ? new AggregateError([own, error]) : own;
          });
        }
      case "finally":
        try {
          return await this.evaluate(node.body, text);
        } finally {
          if (host.round() === 0) host.note(node.id, "finally", "");
          await this.evaluate(node.handler, text);
        }
      case "wrap":
        return this.evaluate(node.body, text).catch((cause: unknown) => {
          throw new Error("wrapped", { cause });
        });
      case "since":
        return host.isDeployed() && ctx.since(plainId(node.id))
          ? await this.evaluate(node.body, text)
          : text;
      case "answer":
      case "refuse":
        return this.#answer(node, text);
      case "branches": {
        const branches = node.nodes.map((each) => [
          plainId(each.id),
          () => this.evaluate(each, text),
        ]);
        return this.#observe(node.id, ctx.race(Object.fromEntries(branches)));
      }
      case "ctx.race":
      case "Promise.race":
        return this.#listRace(node, text);
      case "ctx.all":
        return this.#observe(node.id, ctx.all(this.#parts(node.parts, text)));
      case "Promise.all":
        return this.#observe(node.id, host.promiseAll(this.#parts(node.parts, text)));
      case "Promise.any":
        return this.#observe(node.id, host.promiseAny(this.#parts(node.parts, text)));
      case "Promise.allSettled":
        return this.#observe(node.id, Promise.allSettled(this.#parts(node.parts, text)));
    }
  }

  /** Notes whether the answer was accepted: there may be no signal, or it may have an answer. */
  #answer({ id, kind, signal, as }: Answer, text: string): string {
    const value = kind === "answer" ? `${id} ${text}` : new Error(`boom ${id}`);
    let detail = "accepted";
    try {
      this.#ctx.answer({ name: signal }, value, as === undefined ? {} : { as });
    } catch (error) {
      detail = Object(error).code;
    }
    if (this.#host.round() === 0) this.#host.note(id, "saw", detail, this.#ctx.now());
    return text;
  }

  async #listRace(node: ListRace & { id: string }, text: string): Promise<string> {
    const parts = this.#parts(node.parts, text);
    const { again } = node;
    const chosen = again && parts[again.part];
    const later = again?.early ? chosen?.then((value) => value) : chosen;
    if (again?.early) later?.catch(() => {});
    const race = node.kind === "ctx.race" ? this.#ctx.race(parts) : this.#host.promiseRace(parts);
    const won = await this.#observe(node.id, race);
    if (!again || !later) return won;
    await this.evaluate(again.between, won);
    return this.#observe(`${node.id}b`, later);
  }

  #parts(parts: readonly Part[], text: string): Promise<unknown>[] {
    return parts.map((part) => {
      if ("bare" in part) return this.#request(part.bare, text);
      const promise = this.evaluate(part.helper, text);
      names.set(promise, part.helper.id);
      return promise;
    });
  }

  /** Awaits a promise, and notes what came of it, after how many steps, and `ctx.now()`. */
  async #observe(id: string, promise: Promise<unknown>): Promise<string> {
    const host = this.#host;
    const note = (detail: string) => {
      // What a replay after a manual retry shows of losers and of the time is left open.
      if (detail === "SCOPE_CLOSED" || host.round() > 0) return;
      if (!id.startsWith("n")) this.#seen += 1;
      const position = host.timed && !id.startsWith("n") ? ` as number ${this.#seen}` : "";
      host.note(id, "saw", `${detail}${position}`, this.#ctx.now());
    };
    try {
      const text = await shown(await promise);
      note(text);
      return text;
    } catch (error) {
      note(describe(error));
      throw error;
    }
  }

  #request(leaf: Leaf, text: string): Promise<unknown> {
    const [host, ctx] = [this.#host, this.#ctx];
    const { tasks } = host;
    const as = leaf.name;
    const undo = undoOf(host, leaf, () => (host.round() === 0 ? this.#seen : 0));
    switch (leaf.kind) {
      case "step": {
        const work = (one: Try) => runFunction(host, leaf.work, text, one);
        names.set(work, leaf.work.id);
        return ctx.step(as, work, { ...leaf.options, ...undo });
      }
      case "run":
        return ctx.run(tasks.job, { works: [leaf.work], text }, { as, ...leaf.options, ...undo });
      case "chained": {
        let input: unknown = { works: leaf.works, text };
        for (const { id } of leaf.works) {
          input = ctx.run(tasks.job, input, {
            as: `${as}-${plainId(id)}`,
            ...(id === leaf.works[1]?.id && undo),
          });
        }
        return input as Promise<unknown>;
      }
      case "canvas":
        return ctx.run(tasks[leaf.form], { works: leaf.works, text }, { as, ...undo });
      case "child":
        return ctx.run(
          tasks.child,
          { body: leaf.body, text, ...(leaf.laps && { laps: leaf.laps }) },
          { as, ...undo },
        );
      case "map": {
        const inputs = leaf.works.map((work) => ({ works: [work], text }));
        return ctx.map(tasks.job, inputs, { as, ...leaf.options });
      }
      case "sleep":
        return ctx.sleep(as, leaf.date === undefined ? leaf.ms : host.dateAt(leaf.date));
      case "wait": {
        const time = leaf.date === undefined ? leaf.timeout : host.dateAt(leaf.date);
        const timeout = time !== undefined && { timeout: time };
        return ctx.waitFor({ name: leaf.signal }, { as, ...timeout });
      }
    }
  }
}

/** The handler of a workflow. */
export function runFlow(host: Host, { body, text, laps }: ChildInput, ctx: Ctx): Promise<unknown> {
  const call = new Call(host, ctx);
  if (laps === undefined) return call.evaluate(body, text);
  const lap = call.evaluate(inLap(body, laps), text);
  return lap.then((last) => (laps > 1 ? host.again({ body, text: last, laps: laps - 1 }) : last));
}
