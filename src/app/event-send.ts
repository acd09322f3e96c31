/**
 * Carries out one send of an event, in the sender's process:
 *
 * 1. It checks what needs the store or the clock, and makes no call if one would be refused.
 * 2. It fixes the moment of the send, in each store in which it cancels or signals
 *    (`broker/events/send-record.ts`). Requests of transactions that have committed come first.
 * 3. It makes the calls in order. With an id, each can be repeated: a start has an idempotency
 *    record, a signal has an id, and a cancel reaches no task from after the moment.
 * 4. It marks the send as done.
 */
import { throughOutage } from "../broker/enqueue/outage-wait.ts";
import { resolveTimes } from "../broker/enqueue/spec.ts";
import { reachTasks } from "../broker/events/reach.ts";
import { beginSend, finishSend, readSend, type SendState } from "../broker/events/send-record.ts";
import { carryOutMatching } from "../broker/requests/matching-requests.ts";
import { BoundedStore } from "../store/bounded-store.ts";
import type { Revision, Store } from "../store/store.ts";
import { StoreBusyError } from "../store/store-errors.ts";
import { enqueueCallerHere } from "../task/attempts/attempt-here.ts";
import type { CheckedSend, EventCall, TagCall } from "../task/define/checked-send.ts";
import { EventPartialError, type EventReport } from "../task/define/event.ts";
import {
  type FoundTask,
  type TagCursor,
  taggedTask,
  taggedTasks,
} from "../task/query/tagged-tasks.ts";
import { refuseEnqueue } from "../worker/isolation/isolation-errors.ts";
import type { AppHost } from "./enqueuers.ts";
import type { TaskServices } from "./task-services.ts";

type Counts = Record<"started" | "signalled" | "cancelled", number>;

/** The part of a send that concerns one store. */
interface Branch {
  readonly services: TaskServices;
  readonly tagCalls: TagCall[];
  /** By the ids of the tasks that the send's starts have got: their type, and when. */
  readonly started: Map<string, { readonly name: string; readonly revision: Revision }>;
  asOf: Revision;
}

/** Carries out a send. `hosts` has the open app of each call. Throws like `TaskEvent.send`. */
export async function carryOutSend(
  send: CheckedSend,
  hosts: readonly AppHost[],
): Promise<EventReport> {
  const { event, once, calls } = send;
  const branches = new Map<unknown, Branch>();
  const routed = calls.map((call, index) => {
    const { place, app } = hosts[index] as AppHost;
    const { services } = app;
    const fresh: Branch = { services, tagCalls: [], started: new Map(), asOf: 0 };
    const branch = branches.getOrInsert(place, fresh);
    if (call.op !== "start") branch.tagCalls.push(call);
    return { call, services, branch };
  });
  for (const { call, services } of routed) await requireAllowed(services, call);

  for (const branch of branches.values()) {
    const { asOf, report } = await patiently(branch.services, (on) => begin(on, branch, send));
    if (report) return report;
    branch.asOf = asOf;
  }

  const counts: Counts = { started: 0, signalled: 0, cancelled: 0 };
  let where = "";
  try {
    for (const [index, { call, services, branch }] of routed.entries()) {
      where = `at call ${index + 1} of ${calls.length}, to.${call.op} of ${call.name}`;
      if (call.op === "start") {
        const { id, revision } = await services.producer.enqueue(call.request);
        branch.started.set(id, { name: call.name, revision });
        counts.started += 1;
      } else await reachAll({ ...branch, services }, send, call, counts);
    }
    where = "after its last call";
    // A repeat asks the first store first, so the records of the others can stay open.
    const [first] = branches.values();
    if (first && once !== undefined) {
      const { services, asOf } = first;
      const done = { asOf, report: counts };
      await patiently(services, (store) => finishSend(store, once, done, services.clock.now()));
    }
    return counts;
  } catch (error) {
    throw new EventPartialError(event, where, once !== undefined, { ...counts }, error);
  }
}

/** Refuses a call for what only its app knows, such as the time or the codec of its workers. */
async function requireAllowed(services: TaskServices, call: EventCall): Promise<void> {
  const { plainGuard, clock, middleware } = services;
  // Such an app has an empty store of its own, in which a cancel would silently find no task.
  if (middleware.some(({ enqueue }) => enqueue === refuseEnqueue)) refuseEnqueue();
  if (call.op === "start") {
    resolveTimes(call.request, clock.now());
    await patiently(services, async () => plainGuard?.checkAll([call.request]));
  } else if (call.op === "signal" && call.value !== undefined) {
    await patiently(services, async () => plainGuard?.checkChange(call, "send them a value"));
  }
}

/** The moment of the send in one store. Starts need none, so for them alone it writes nothing. */
async function begin(store: Store, branch: Branch, send: CheckedSend): Promise<SendState> {
  const { services, tagCalls } = branch;
  const { event, once } = send;
  const earlier = once === undefined ? undefined : await readSend(store, once);
  if (earlier) return earlier;
  if (tagCalls.length === 0) return { asOf: 0 };
  for (const { name, tag } of tagCalls) {
    const [stuck] = await carryOutMatching(services, { name, tag }, undefined, "and events");
    if (!stuck) continue;
    const call = stuck.event ? `sent event ${stuck.event}` : `enqueued task ${stuck.id}`;
    throw new StoreBusyError(
      `Event ${event} was not sent: a committed transaction has ${call}, which must come first, ` +
        "but that request makes no progress. Try again later. If this lasts, run: etask doctor",
    );
  }
  return beginSend(store, once, services.clock.now(), services.nextSequence);
}

/** Makes a cancel or a signal. After an outage, it continues with the page that has failed. */
async function reachAll(branch: Branch, send: CheckedSend, call: TagCall, counts: Counts) {
  const { services, started, asOf } = branch;
  const { clock, nextSequence } = services;
  const { event, once } = send;
  const { name, tag } = call;
  const sendId = once === undefined ? nextSequence() : String(asOf);
  const counter = call.op === "cancel" ? "cancelled" : "signalled";
  const reachedOfPage = new Set<string>();
  const onReached = (id: string) => {
    if (!reachedOfPage.has(id)) counts[counter] += 1;
    reachedOfPage.add(id);
  };
  const reach = async (store: Store, tasks: readonly FoundTask[]) => {
    await reachTasks({ store, clock, nextSequence, event, call, sendId }, tasks, onReached);
    reachedOfPage.clear();
  };
  // The send's own tasks are from after its moment. Each is judged as of its start instead.
  const own = [...started].filter(([, start]) => start.name === name);
  const ownIds = new Set(own.map(([id]) => id));
  let cursor: TagCursor | undefined;
  await patiently(services, async (store) => {
    for await (const page of taggedTasks({ store, clock, name, tag, asOf }, cursor)) {
      const others = page.tasks.filter(({ id }) => !ownIds.has(id));
      await reach(store, others);
      cursor = page.cursor;
    }
  });
  for (const [id, { revision }] of own) {
    await patiently(services, async (store) => {
      const search = { store, clock, name, tag, asOf: Math.max(asOf, revision) };
      const task = await taggedTask(search, id);
      if (task) await reach(store, [task]);
    });
  }
}

/** Calls `act`. A handler waits through an outage of its own store, as for an enqueue. */
function patiently<T>(services: TaskServices, act: (store: Store) => Promise<T>): Promise<T> {
  const { writer, runtime } = services;
  const caller = enqueueCallerHere(writer);
  return caller ? throughOutage(caller, runtime, new BoundedStore(writer), act) : act(writer);
}
