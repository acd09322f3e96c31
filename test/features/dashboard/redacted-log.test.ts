/** A log shows nothing that `redact` hides elsewhere. */
import { expect, test } from "vitest";
import { createClient, type LogAnswer } from "../../../src/client/index.ts";
import type { Redact } from "../../../src/dashboard/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { serveDashboard } from "./support.ts";

const CARD = "4111111111111111";
const LINES = ["begins", `charges ${CARD}`];
const HIDDEN = ["(hidden)", "(hidden)"];

interface Order {
  readonly card?: string;
  readonly returnsCard?: boolean;
  readonly fails?: boolean;
}

const cards: Redact = (task) => JSON.parse(JSON.stringify(task).replaceAll(CARD, "(card)"));
const results: Redact = (task) => ({ ...task, result: undefined });
const errors: Redact = (task) => ({ ...task, error: undefined });
const inPlace: Redact = (task) => {
  delete Object(task.input).card;
  return task;
};

test.each<[string, Redact | undefined, Order, string[]]>([
  ["no redact", undefined, { card: CARD }, LINES],
  ["a secret only in the log", cards, {}, ["begins", "charges (card)"]],
  ["the same in a failed task", cards, { fails: true }, ["begins", "charges (card)"]],
  ["a redacted input", cards, { card: CARD }, HIDDEN],
  ["an input that is changed in place", inPlace, { card: CARD }, HIDDEN],
  ["a redacted result", cards, { returnsCard: true }, HIDDEN],
  ["a hidden result that the task never got", results, { fails: true }, HIDDEN],
  ["hidden errors", errors, {}, HIDDEN],
])("a log with %s", async (_, redact, order, expected) => {
  const charge = defineTask({
    name: "charge",
    retry: { attempts: 1 },
    run({ fails, returnsCard }: Order, ctx) {
      for (const line of LINES) ctx.log(line);
      if (fails) throw new Error("declined");
      return returnsCard ? CARD : "done";
    },
  });
  await using served = await serveDashboard([charge], redact && { redact });
  await served.app.createWorker().start();
  const handle = await charge.delay(order);
  await handle.settle();
  const { id } = handle;
  const client = createClient({ url: served.url });
  const textsOf = ({ lines }: LogAnswer) => lines.map(({ text }) => text);
  expect(textsOf(await client.get("log", { id }))).toEqual(expected);
  expect(textsOf(await client.get("log", { id, after: 0 }))).toEqual(expected.slice(1));
  expect(textsOf(await client.call<LogAnswer>("tasks.log", { id }))).toEqual(expected);
  const followed = client.follow("log", { id });
  expect(textsOf((await followed.next()).value as LogAnswer)).toEqual(expected);
  await followed.return();
});
