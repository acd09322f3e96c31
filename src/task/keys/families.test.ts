import { expect, test } from "vitest";
import { REQUEST_PREFIX, REQUESTED_PREFIX } from "../../store/inbox.ts";
import { userRecordIn } from "../codec/user-fields.ts";
import { encodeRecord } from "../records/records.ts";
import { HISTORY_NOTES_KEY } from "../steps/step-record.ts";
import { acceptanceKey, restartKey } from "./call-keys.ts";
import { familyOfKey, PREFIX } from "./families.ts";
import { failedKey, refusedDepositKey, taskKey } from "./keyspace.ts";
import { startKey } from "./signal-keys.ts";
import { raceKey, stepKey, unreadSignalKey } from "./step-keys.ts";

const ID = "a/b";
const OWN = { name: "t", tags: [] };

test.each(["", "task", "tasks/a", "meta/a", "constructor/a"])("%j has no family", (key) => {
  expect(familyOfKey(key)).toBeUndefined();
});

test("the stores write requests under the prefixes of the table", () => {
  expect([REQUEST_PREFIX, REQUESTED_PREFIX]).toEqual([PREFIX.request, PREFIX.requested]);
});

test.each([
  [taskKey(ID, "spec"), OWN, ["input"]],
  [refusedDepositKey("1"), OWN, ["input"]],
  [`${PREFIX.request}1#${ID}`, OWN, ["value"]],
  [taskKey(ID, "state"), ID, ["value result", "failure error"]],
  [failedKey("q", 1, ID), ID, ["value result", "failure error"]],
  [stepKey(ID, "s"), ID, ["failure error", "value result"]],
  [stepKey(ID, HISTORY_NOTES_KEY), ID, ["failure error"]],
  [raceKey(ID, "r!"), ID, ["failure error"]],
  [startKey(ID), ID, ["input value"]],
  [unreadSignalKey(ID, "s", "1"), ID, ["value"]],
  [acceptanceKey("n", ID), ID, ["value result"]],
  [restartKey("n", ID), ID, ["value result"]],
])("the codec finds the task and the user data of %s", (key, task, fields) => {
  const record = { name: "t", createdAt: 1, value: 1, result: 1, error: {} };
  const found = userRecordIn(key, encodeRecord(record));
  expect(found?.task).toEqual(task);
  const names = found?.fields.map(({ kind, name }) => (kind === name ? name : `${kind} ${name}`));
  expect(names).toEqual(fields);
});
