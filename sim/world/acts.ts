/** What users do with a queue, as data, and how a process executes it. */
import type { App } from "../../src/app/app.ts";
import { isEtaskError } from "../../src/base/errors.ts";
import type {
  PauseLimitOptions,
  ResumeLimitOptions,
  SetLimitOptions,
} from "../../src/broker/limits.ts";
import type { QueueOptions } from "../../src/broker/queues/queue-settings.ts";
import type { ScheduleOptions } from "../../src/index.ts";
import type { Revision } from "../../src/store/store.ts";
import { StoreError } from "../../src/store/store-errors.ts";
import type { EditOptions } from "../../src/task/define/control.ts";
import type { DelayOptions } from "../../src/task/define/enqueue-options.ts";
import { requestOf } from "../../src/task/define/enqueue-request.ts";
import { EnqueuePartialError, type EnqueueRequest } from "../../src/task/define/enqueuer.ts";
import type { SendSignalOptions } from "../../src/task/define/signal.ts";
import type { BaseTask } from "../../src/task/define/task.ts";
import type { Chance } from "../engine/chance.ts";
import { recordEnqueue } from "../recording/calls.ts";
import { followTask, recordWait } from "../recording/watches.ts";
import { type OperatorAct, operate } from "../sagas/operations.ts";
import { type Visit, visit } from "../sagas/visits.ts";
import { type Means, planStages, SIGNAL } from "./flows.ts";
import { DECLARED, type Input, KINDS, MOVES } from "./handlers.ts";
import type { Order, Sighting } from "./ledger.ts";
import type { Performer } from "./performer.ts";

/** An action of a user. */
export type Act =
  | {
      readonly kind: "enqueue";
      readonly name: string;
      readonly input: Input;
      readonly options: DelayOptions;
      /** Wait for the end of the task. */
      readonly wait: boolean;
    }
  | {
      readonly kind: "enqueue many";
      readonly name: string;
      readonly inputs: readonly Input[];
      readonly options: DelayOptions;
    }
  | { readonly kind: "cancel"; readonly id: string; readonly graceMs: number }
  | { readonly kind: "update"; readonly id: string; readonly change: EditOptions }
  | { readonly kind: "retry"; readonly id: string }
  | {
      readonly kind: "signal";
      readonly id: string;
      readonly value?: number;
      readonly options?: SendSignalOptions;
    }
  | { readonly kind: "retry many"; readonly queue: string }
  | { readonly kind: "remove"; readonly id: string }
  | { readonly kind: "take"; readonly id: string; readonly end: "succeed" | "fail" | "release" }
  | { readonly kind: "pause" | "resume" | "purge"; readonly queue: string }
  | { readonly kind: "configure"; readonly queue: string; readonly options: QueueOptions }
  | {
      readonly kind: "schedule";
      readonly name: string;
      readonly everyMs?: number;
      readonly n: number;
      readonly moves?: Input["moves"];
      readonly options?: Pick<ScheduleOptions, "cron" | "overlap" | "priority" | "retry">;
    }
  | { readonly kind: "unschedule" | "trigger"; readonly name: string }
  | { readonly kind: "pause schedule" | "resume schedule"; readonly name: string }
  | {
      readonly kind: "edit schedule";
      readonly name: string;
      readonly change: { readonly every: number } | { readonly priority: number };
    }
  | {
      readonly kind: "wait";
      readonly id: string;
      /** A revision at which the task existed, if known. */
      readonly since?: Revision;
    }
  | { readonly kind: "watch"; readonly ms: number }
  | LimitAct
  | OperatorAct
  | Visit;

/** An action on a limit. */
export type LimitAct =
  | { readonly kind: "set limit"; readonly limit: string; readonly options: SetLimitOptions }
  | { readonly kind: "pause limit"; readonly limit: string; readonly options: PauseLimitOptions }
  | { readonly kind: "resume limit"; readonly limit: string; readonly options: ResumeLimitOptions }
  | { readonly kind: "forget limit"; readonly limit: string };

/** What earlier acts have created, so that later ones can refer to it. */
export interface Uses extends Means {
  readonly queues: readonly string[];
  orders: number;
  readonly ids: string[];
  readonly schedules: string[];
}

/** Makes a spec too large to be copied into an index. */
export const PADDING: string = "x".repeat(5_000);
const WAIT_MS_MAX = 900_000;
const INTERVALS_MS = [1_000, 1_000, 3_000, 7_000];
const OVERLAPS = ["allow", "skip", "skip", "bufferOne", "bufferAll", "cancelOther"] as const;
const SCHEDULES_MAX = 2;

/** Chooses the next act. */
export function planAct(chance: Chance, uses: Uses): Act {
  const id = idIn(chance, uses);
  const queue = chance.pick(uses.queues);
  const acts: (readonly [weight: number, act: () => Act])[] = [
    [22, () => planEnqueue(chance, uses)],
    [3, () => ({ kind: "cancel", id, graceMs: Math.max(0, chance.below(8_000) - 4_000) })],
    [2, () => ({ kind: "update", id, change: planChange(chance, queue) })],
    [3, () => ({ kind: "retry", id })],
    [2, () => planSignal(chance, id)],
    [0.5, () => ({ kind: "retry many", queue })],
    [0.7, () => ({ kind: "remove", id })],
    [1, () => ({ kind: "take", id, end: chance.pick(["succeed", "fail", "release"]) })],
    [0.7, () => ({ kind: "pause", queue })],
    [1, () => ({ kind: "resume", queue })],
    [0.2, () => ({ kind: "purge", queue })],
    [0.8, () => ({ kind: "configure", queue, options: planSettings(chance) })],
    [0.5, () => planSchedule(chance, uses)],
    [0.3, () => ({ kind: chance.pick(["unschedule", "trigger"]), name: scheduleIn(chance, uses) })],
    [0.9, () => planScheduleChange(chance, scheduleIn(chance, uses))],
    [4, () => ({ kind: "wait", id })],
    [0.7, () => ({ kind: "watch", ms: chance.between(1_000, 12_000) })],
  ];
  const total = acts.reduce((sum, [weight]) => sum + weight, 0);
  let left = chance.between(0, total);
  for (const [weight, act] of acts) {
    left -= weight;
    if (left < 0) return act();
  }
  return planEnqueue(chance, uses);
}

/** One of the tasks, preferring recent ones. */
function idIn(chance: Chance, { ids }: Uses): string {
  if (ids.length === 0) return "none";
  return chance.pick(chance.happens(0.5) ? ids.slice(-4) : ids);
}

function planEnqueue(chance: Chance, uses: Uses): Act {
  uses.orders += 1;
  const n = uses.orders;
  const moves = Array.from({ length: 1 + chance.below(3) }, () => chance.pick(MOVES));
  const id = chance.happens(0.7) ? `t${chance.happens(0.2) ? chance.below(n) : n}` : undefined;
  if (id !== undefined) uses.ids.push(id);
  const claim = chance.happens(0.25) ? planClaim(chance, id === undefined) : {};
  const options: DelayOptions = {
    queue: chance.pick(uses.queues),
    priority: chance.below(10),
    ...(id === undefined ? {} : { id }),
    ...("debounce" in claim || chance.happens(0.75) ? {} : { in: chance.below(6_000) }),
    ...("debounce" in claim || chance.happens(0.85)
      ? {}
      : { expiresIn: 8_000 + chance.below(8_000) }),
    ...(chance.happens(0.9) ? {} : { totalTimeout: 7_000 + chance.below(10_000) }),
    retention: chance.pick([5_000, 20_000]),
    ...claim,
  };
  const stages = chance.happens(0.25) ? { stages: planStages(chance, uses) } : undefined;
  return {
    kind: "enqueue",
    name: stages ? "flow" : chance.pick(KINDS),
    input: { n, moves, ...stages, ...(chance.happens(0.2) ? { padding: PADDING } : {}) },
    options,
    wait: chance.happens(0.4),
  };
}

/** Signals have few ids, so that some are repeated. */
function planSignal(chance: Chance, id: string): Act {
  const value = chance.below(1_000_000);
  if (chance.happens(0.5)) return { kind: "signal", id, value };
  return { kind: "signal", id, value, options: { id: chance.pick(["e1", "e2"]) } };
}

function planClaim(chance: Chance, mayDebounce: boolean): DelayOptions {
  const key = chance.pick(["k1", "k2"]);
  if (!mayDebounce) return { unique: key };
  return chance.pick<DelayOptions>([
    { unique: key },
    { unique: key },
    { throttle: { key, per: 5_000 } },
    { debounce: { key, wait: 1_000, maxWait: 4_000 } },
  ]);
}

function planChange(chance: Chance, queue: string): EditOptions {
  return chance.pick<EditOptions>([
    { priority: chance.below(10) },
    { queue },
    { in: chance.below(5_000) },
    { queue, priority: chance.below(10) },
  ]);
}

function planSettings(chance: Chance): QueueOptions {
  return chance.pick<QueueOptions>([
    { order: "strict" },
    { order: null },
    { concurrency: 1 + chance.below(3) },
    { concurrency: null },
    { keep: { count: chance.below(10) } },
    { keep: null },
  ]);
}

/** Creates or redefines a schedule. */
export function planSchedule(chance: Chance, uses: Uses): Act {
  // Each name keeps its `overlap`, which the judge relies on.
  const known = OVERLAPS.filter((each) => uses.schedules.includes(each));
  const name = chance.pick(new Set(known).size < SCHEDULES_MAX ? OVERLAPS : known);
  uses.schedules.push(name);
  uses.orders += 1;
  const everyMs = chance.pick(INTERVALS_MS);
  const move = name === "allow" ? "succeed" : chance.pick(["work", "dawdle", "dawdle"] as const);
  const options = { overlap: name };
  return { kind: "schedule", name, everyMs, n: uses.orders, moves: [move], options };
}

function planScheduleChange(chance: Chance, name: string): Act {
  return chance.pick<Act>([
    { kind: "pause schedule", name },
    { kind: "resume schedule", name },
    { kind: "edit schedule", name, change: { every: chance.pick(INTERVALS_MS) } },
    { kind: "edit schedule", name, change: { priority: chance.below(10) } },
  ]);
}

function scheduleIn(chance: Chance, { schedules }: Uses): string {
  return schedules.length > 0 ? chance.pick(schedules) : "none";
}

/** What executing an act needs. */
export interface Doer extends Performer {
  /** Starts another act in parallel. */
  also(act: Act): void;
}

/** Executes an act. Refusals of the queue and unanswered requests are expected. */
export async function perform(act: Act, doer: Doer): Promise<void> {
  try {
    doer.note(`does ${JSON.stringify(act).replace(/x{100}x*/, "…")}`);
    await performs(act, doer);
  } catch (error) {
    doer.note(`${act.kind}: ${error}`);
    if (!isEtaskError(error)) throw error;
  }
}

async function performs(act: Act, doer: Doer): Promise<void> {
  const { app, ledger } = doer;
  switch (act.kind) {
    case "enqueue":
      return enqueue(act, doer);
    case "enqueue many":
      return enqueueMany(act, app);
    case "cancel":
      return void (await app.tasks.cancel(act.id, { grace: act.graceMs }));
    case "update":
      ledger.moved.add(act.id);
      return void (await app.broker.update(act.id, act.change));
    case "retry":
      return void (await ledger.retrying(act.id, app.tasks.retry(act.id, { force: true })));
    case "signal":
      return void (await app.tasks.signal(act.id, SIGNAL, act.value ?? 1, act.options));
    case "retry many":
      return void (await app.tasks.retryMany({ queue: act.queue, limit: 5, force: true }));
    case "remove":
      ledger.removed.add(act.id);
      return void (await app.broker.remove(act.id));
    case "take":
      return takeByHand(act, doer);
    case "pause":
      return void (await app.queues.pause(act.queue));
    case "resume":
      return void (await app.queues.resume(act.queue));
    case "purge":
      ledger.purged.add(act.queue);
      return purge(act.queue, app);
    case "configure":
      return void (await app.queues.set(act.queue, act.options));
    case "schedule":
      return schedule(act, doer);
    case "unschedule":
      return void (await app.schedules.remove(act.name));
    case "pause schedule":
      return void (await app.schedules.pause(act.name));
    case "resume schedule":
      return void (await app.schedules.resume(act.name));
    case "edit schedule":
      return void (await app.schedules.edit(act.name, act.change));
    case "trigger":
      return void (await app.schedules.trigger(act.name));
    case "wait":
      return wait(act, doer);
    case "watch":
      return watch(act.ms, doer);
    case "set limit":
      return void (await app.limits.set(act.limit, act.options));
    case "pause limit":
      return void (await app.limits.pause(act.limit, act.options));
    case "resume limit":
      return void (await app.limits.resume(act.limit, act.options));
    case "forget limit":
      return void (await app.limits.remove(act.limit));
    case "operate":
      return operate(act, doer, (order) =>
        enqueue({ ...order, kind: "enqueue", wait: false }, doer),
      );
    default:
      return visit(act, doer);
  }
}

/** Enqueues as a producer that lacks the task's definition. */
function enqueueByName({ name, input, options }: Act & { kind: "enqueue" }, doer: Doer) {
  const { app, witness } = doer;
  const send = (given: DelayOptions) =>
    app.services.producer.enqueue(
      requestOf(name, input, Number.POSITIVE_INFINITY, given) as EnqueueRequest,
    );
  return witness ? recordEnqueue(witness, { name }, input, options, send) : send(options);
}

async function enqueue(act: Act & { kind: "enqueue" }, doer: Doer): Promise<void> {
  const { app, ledger } = doer;
  const { input, options } = act;
  const sentAt = doer.clock.monotonic();
  const order: Order = { n: input.n, sentAt, answer: { kind: "waiting" } };
  ledger.orders.push(order);
  const isKept = ledger.span(doer.process);
  try {
    const handle =
      act.name === DECLARED
        ? app.services.handle(await enqueueByName(act, doer))
        : await app.tasks.enqueue(act.name, input, options);
    order.answer = { kind: handle.created ? "created" : "joined", id: handle.id };
    doer.note(`order ${input.n} ${order.answer.kind} ${handle.id}`);
    // A joined task may have ended, and a task named by a throttle may be gone.
    const since = handle.created ? { since: handle.revision } : {};
    if (act.wait) doer.also({ kind: "wait", id: handle.id, ...since });
  } catch (error) {
    const code = isEtaskError(error) ? error.code : String(error);
    const mayHaveLanded = error instanceof StoreError && error.applied === "unknown";
    order.answer = mayHaveLanded ? { kind: "unknown" } : { kind: "refused", code };
    throw error;
  } finally {
    if (!isKept()) order.answer = { kind: "unknown" };
  }
}

async function enqueueMany({ name, inputs, options }: Act & { kind: "enqueue many" }, app: App) {
  try {
    await (app.registry.find(name) as BaseTask).delayMany(inputs, options);
  } catch (error) {
    if (!(error instanceof EnqueuePartialError)) throw error;
    await error.resume();
  }
}

async function wait({ id, since }: Act & { kind: "wait" }, doer: Doer): Promise<void> {
  const { app, clock, process, ledger } = doer;
  const handle =
    since === undefined
      ? app.tasks.handle(id)
      : app.services.handle({ id, revision: since, created: true });
  const waiting = {
    id,
    process,
    from: clock.monotonic(),
    exists: since !== undefined,
    outcome: undefined as string | undefined,
  };
  ledger.waits.push(waiting);
  const isKept = ledger.span(process);
  try {
    const settled = handle.settle({ timeout: WAIT_MS_MAX });
    if (doer.witness) recordWait(doer.witness, { id, isOwn: waiting.exists }, settled);
    if (doer.witness && since !== undefined) followTask(doer.witness, handle);
    waiting.outcome = (await settled).state;
  } catch (error) {
    waiting.outcome = isEtaskError(error) ? error.code : String(error);
    throw error;
  } finally {
    waiting.exists &&= isKept();
    if (ledger.linkOf(process)?.isInDoubt) waiting.outcome = "LOST";
  }
}

async function purge(queue: string, { queues }: App): Promise<void> {
  await queues.purge(queue, { confirm: queue, includeScheduled: true });
}

async function watch(ms: number, { app, clock, process, ledger }: Doer): Promise<void> {
  const isKept = ledger.span(process);
  const { revision: after } = await app.backend.list({ limit: 1 });
  const seen: Sighting["seen"] = [];
  ledger.sightings.push({ process, from: after, seen });
  const over = new AbortController();
  clock.after(ms, () => over.abort());
  for await (const change of app.backend.watch({ after, signal: over.signal })) {
    if (!isKept()) continue;
    const { revision, id, kind, task } = change;
    seen.push({ revision, id, kind, state: task?.state, compacted: ledger.isCompacted(revision) });
  }
}

async function takeByHand({ id, end }: Act & { kind: "take" }, doer: Doer): Promise<void> {
  const { app, clock, ledger, process } = doer;
  const taken = await app.broker.dequeue(id);
  if (!taken) return;
  const { attempt, fence } = taken;
  const input = taken.input as Input;
  const startedAt = clock.monotonic();
  const origins = { id, attempt, fence, process, startedAt };
  const run = ledger.begin({ ...origins, given: { ...input }, byHand: true });
  input.spoilt = true;
  await clock.sleep(500);
  const origin = { fence, attempt };
  run.result = JSON.stringify(origin);
  run.over = true;
  if (end === "succeed") await taken.succeed(origin);
  else if (end === "fail") await taken.fail(new Error(`fence=${fence} attempt=${attempt}`));
  else await taken.release();
}

async function schedule(act: Act & { kind: "schedule" }, { app }: Doer): Promise<void> {
  const input: Input = { n: act.n, moves: act.moves ?? ["succeed"] };
  await app.schedules.upsert(act.name, {
    task: "plain",
    input,
    ...(act.everyMs && { every: act.everyMs }),
    queue: "a",
    retention: 20_000,
    catchUp: "10m",
    overlap: "allow",
    ...act.options,
  });
}
