/** The tasks and the event that the tests of events share. */
import type { App } from "../../../src/app/app.ts";
import { defineEvent, defineSignal, defineTask } from "../../../src/index.ts";

/** What all of these tasks and events take. */
export interface Bill {
  readonly customer: string;
}

export const ANNA: Bill = { customer: "anna" };
export const BEN: Bill = { customer: "ben" };
export const NOBODY = { started: 0, signalled: 0, cancelled: 0 };
export const payment = defineSignal<string>("payment");

/** The tag of a customer's tasks. */
export const tagOf = ({ customer }: Bill) => `customer:${customer}`;
const tags = (bill: Bill) => [tagOf(bill)];

/** New definitions, which belong to no app yet. */
export function billing() {
  const receipts: string[] = [];
  const dunning = defineTask({
    name: "dunning",
    tags,
    run: (_: Bill, ctx) => ctx.sleep("a", "9d"),
  });
  const plan = defineTask({ name: "plan", tags, run: (_: Bill, ctx) => ctx.waitFor(payment) });
  const receipt = defineTask({
    name: "receipt",
    retention: 0,
    run: ({ customer }: Bill) => void receipts.push(customer),
  });
  const paid = defineEvent("paid", (bill: Bill, to) => {
    to.cancel(dunning, tagOf(bill));
    to.signal(plan, tagOf(bill), payment, bill.customer);
    to.start(receipt, bill);
  });
  const restarted = defineEvent("restarted", (bill: Bill, to) => {
    to.cancel(dunning, tagOf(bill));
    to.start(dunning, bill);
  });
  return { receipts, dunning, plan, receipt, paid, restarted, tasks: [dunning, plan, receipt] };
}

/** The states of a type's tasks, the oldest first. */
export async function statesOf(app: App, name: string): Promise<string[]> {
  return (await app.tasks.list({ name, limit: 1_000 })).items.map(({ state }) => state);
}
