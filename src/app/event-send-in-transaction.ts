/**
 * Stores the send of an event in the user's SQL transaction (`tx`). Each call becomes a request,
 * which a process carries out after the commit (`broker/requests/event-request.ts`).
 *
 * The requests are inserted together, after the last has passed its checks and its middleware. So a
 * send that throws leaves none, even if the transaction goes on.
 */
import { InvalidOptionsError } from "../base/errors.ts";
import { fieldsIn } from "../base/values/json.ts";
import { inboxFor } from "../broker/enqueue/enqueue-in-transaction.ts";
import { eventIdsOf } from "../broker/requests/event-request.ts";
import { requestDeposit } from "../broker/requests/request-record.ts";
import {
  type Deposit,
  FOLLOWS_REQUEST,
  inboxOver,
  REQUEST_PREFIX,
  type StoreInbox,
  type StoreRequests,
} from "../store/inbox.ts";
import { limitsOf } from "../store/limits.ts";
import type { CheckedSend, EventCall } from "../task/define/checked-send.ts";
import { idempotencyRecordKey } from "../task/keys/claim-keys.ts";
import { META_KEY } from "../task/keys/keyspace.ts";
import { tagPrefix } from "../task/keys/tag-keys.ts";
import { type EventReport, REQUESTED_REPORT } from "../task/records/event-report.ts";
import { INDEX_LAYOUT, type LayoutNeed, requireLayout } from "../task/records/meta.ts";
import type { AppHost } from "./enqueuers.ts";
import { carryOutSend } from "./event-send.ts";
import type { TaskServices } from "./task-services.ts";

/** compat(data): a worker of 0.11.0 would take its requests for those of a single task. */
const SEND_LAYOUT: LayoutNeed = { feature: "an event's send with tx", layout: INDEX_LAYOUT };

/** Like `carryOutSend`. It uses no other connection than that of `tx`. */
export async function requestSend(
  send: CheckedSend,
  hosts: readonly AppHost[],
  tx: unknown,
): Promise<EventReport> {
  const services = hosts[0]?.app.services;
  if (!services) return { ...REQUESTED_REPORT };
  if (hosts.some(({ app }) => app.services !== services)) {
    throw new InvalidOptionsError(
      `With tx, all tasks of event ${send.event} must belong to one app. List them in one ` +
        "createApp({ tasks }), or remove tx and send it after the commit.",
    );
  }
  const inbox = inboxFor(services.writer, undefined);
  const recordKeys = send.once === undefined ? [] : [idempotencyRecordKey(send.once)];
  const entries = await inbox.read(tx, [META_KEY, ...recordKeys]);
  const meta = entries.find(({ key }) => key === META_KEY);
  if (meta) requireLayout(meta, [SEND_LAYOUT]);
  const record = entries.find((entry) => entry !== meta);
  if (fieldsIn(record?.value).report) return { ...REQUESTED_REPORT };
  if (inbox.requests) await inbox.put(tx, await requestsOf(send, services, inbox, tx));
  else {
    // The inbox of a test only checks `tx`, and calls take effect at once.
    await inbox.put(tx, []);
    await carryOutSend(send, hosts);
  }
  return { ...REQUESTED_REPORT };
}

async function requestsOf(
  send: CheckedSend,
  { producer, plainGuard, clock, nextSequence, writer }: TaskServices,
  inbox: StoreInbox,
  tx: unknown,
): Promise<Deposit[]> {
  const { event, once } = send;
  const calls = callsToStore(send);
  const requests: Deposit[] = [];
  const collecting = inboxOver(inbox, {
    async put(_tx, deposits) {
      // An ordinary deposit would overtake the earlier calls, so the producer makes it a request.
      if (!deposits[0]?.key.startsWith(REQUEST_PREFIX)) throw FOLLOWS_REQUEST;
      requests.push(...deposits);
      return 0;
    },
  });
  const sendId = nextSequence();
  for (const [index, call] of calls.entries()) {
    if (call.op === "start") {
      await producer.enqueueThrough(collecting, { ...call.request, tx });
      continue;
    }
    const { op, name, tag } = call;
    const { signal, value, key } = op === "signal" ? call : NO_SIGNAL;
    if (value !== undefined)
      await plainGuard?.checkChange(call, "send them a value", { inbox, tx });
    const moment = await (inbox.requests as StoreRequests).momentIn(tx, tagPrefix(tag));
    const starts = recordsOfStarts(calls.slice(0, index), name);
    const [id = ""] = eventIdsOf(name, [tag]);
    const record = { op, id, at: clock.now(), name, tags: [tag], signal, value };
    const details = { name: event, tag, sendId, once, starts, key, ...moment };
    requests.push(requestDeposit({ ...record, event: details }, limitsOf(writer)));
  }
  return requests;
}

/** A cancel or signal writes the send's record. So a send of only starts gets one for no task. */
function callsToStore({ event, once, calls }: CheckedSend): readonly EventCall[] {
  if (once === undefined || calls.some(({ op }) => op !== "start")) return calls;
  return [...calls, { op: "cancel", name: event, tag: `etask:${once}` }];
}

const NO_SIGNAL = { signal: undefined, value: undefined, key: undefined };

function recordsOfStarts(calls: readonly EventCall[], name: string): string[] {
  return calls.flatMap((call) =>
    call.op === "start" && call.name === name ? (call.request.once ?? []) : [],
  );
}
