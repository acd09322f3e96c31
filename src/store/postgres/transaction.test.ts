import { expect, test } from "vitest";
import { transactionOf } from "./transaction.ts";

const answerOf = (result: unknown) => transactionOf({ query: async () => result }).run("", []);

test.each(["run", "execute", "executeQuery", "raw", "unsafe"])(
  "tx: an unknown object with the method %s gets the adapter, and is not shown",
  (method) => {
    const use = () => transactionOf({ [method]: () => {}, password: "hunter2" });
    expect(use).toThrow("pass the adapter { query: (sql, values) => rows }");
    expect(use).not.toThrow("hunter2");
  },
);

test.each([
  [[{ answer: "7" }]],
  [{ rows: [{ Answer: "7" }] }],
  [[["7"]]],
  [[{ answer: Buffer.from("7") }]],
])("tx: the answer is found in %j", async (result) => {
  expect(await answerOf(result)).toBe("7");
});

test.each([
  [undefined, "no array of rows"],
  [{ answer: "7" }, "no array of rows"],
  [[], "0 rows"],
  [[[{ answer: "7" }], {}], "2 rows"],
  [["7"], "a row with 0 columns"],
  [[null], "a row with 0 columns"],
  [[{ answer: null }], "null"],
  [[{ answer: 7 }], "a column of type number"],
])("tx: the result %j is refused", async (result, got) => {
  await expect(answerOf(result)).rejects.toThrow(`got ${got}. Roll the transaction back`);
});
