/**
 * `defineEvent`. An event is a function that names starts, signals and cancels. Its sender checks
 * them (`task/define/checked-send.ts`) and makes them (`event-send.ts`), so no subscription is
 * stored, and no other process has to know the event.
 */
import { InvalidOptionsError } from "../base/errors.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import { digestOf } from "../base/values/digest.ts";
import { requireKnownKeys, requireNoOptions, requireText, shown } from "../base/values/options.ts";
import { checkSend } from "../task/define/checked-send.ts";
import { sendHere } from "../task/define/enqueuer.ts";
import type {
  EventCalls,
  EventFunction,
  EventReport,
  SendEventOptions,
  TaskEvent,
} from "../task/define/event.ts";
import { requireTaskName } from "../task/keys/names.ts";
import { activeHostOf } from "./enqueuers.ts";
import { carryOutSend } from "./event-send.ts";
import { requestSend } from "./event-send-in-transaction.ts";

const ID_LENGTH_MAX = 200;

/**
 * Defines an event: what is to be started, signalled and cancelled when something has happened.
 *
 * ```ts
 * const paid = defineEvent("invoice.paid", (bill: Invoice, to) => {
 *   to.cancel(dunning, `invoice:${bill.id}`);
 *   to.start(sendReceipt, bill);
 * });
 * await paid.send(bill, { id: webhook.id });
 * ```
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the name is not allowed.
 */
export function defineEvent<Data = void>(
  name: string,
  run: EventFunction<Data>,
  ...extra: []
): TaskEvent<Data> {
  requireNoOptions("defineEvent", extra);
  requireTaskName(name, "event name");
  if (typeof run !== "function") {
    throw new InvalidOptionsError(
      `Event ${name} needs a function, as in (data, to) => to.start(task, data); got ${shown(run)}.`,
    );
  }
  return {
    name,
    async send(data: Data, options: SendEventOptions = {}, ...more: []) {
      requireNoOptions("send", more);
      requireKnownKeys("send", options, ["id", "tx"]);
      const { id, tx } = options;
      if (id !== undefined) requireText(`The id of event ${name}`, id, ID_LENGTH_MAX);
      // Not by its calls, so that a deploy which changes them repeats no send in a replay.
      const digest = () => digestOf([name, id ?? [unlessThrows(() => JSON.stringify(data))]]);
      const send = () => checkAndSend(name, { id, tx }, (to) => run(data, to));
      // No note has the empty digest. A replay repeats the transaction's other writes too.
      return sendHere(name, tx === undefined ? digest : () => "", send);
    },
  };
}

async function checkAndSend(
  event: string,
  { id, tx }: SendEventOptions,
  run: (to: EventCalls) => unknown,
): Promise<EventReport> {
  const { send, enqueuers } = await checkSend(event, id, run);
  const hosts = await Promise.all(enqueuers.map(activeHostOf));
  const carryOut = () =>
    tx === undefined ? carryOutSend(send, hosts) : requestSend(send, hosts, tx);
  return hosts[0] ? hosts[0].track(carryOut) : carryOut();
}
