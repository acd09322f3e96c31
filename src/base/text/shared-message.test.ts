import { expect, test } from "vitest";
import { commonMessage } from "./common-message.ts";
import { sharedMessage } from "./shared-message.ts";

test.each([
  ['column "email" of relation "users"', ['column "email" of relation "users"']],
  [
    'column "email" of relation …',
    ['column "email" of relation "a"', 'column "email" of relation "b"'],
  ],
  [
    "Disk … has 7 bad sectors",
    ["Disk 1 has 7 bad sectors", "Disk 2 has 7 bad sectors", "Disk 1 has 7 bad sectors"],
  ],
  [
    "Disk … has … bad sectors",
    ["Disk 1 has 7 bad sectors", "Disk 2 has 7 bad sectors", "Disk 2 has 8 bad sectors"],
  ],
  ["User … not found", ["User 4711 not found", "User 4712 not found"]],
  ["No user …", ['No user "Ann Lee"', 'No user "Ann Roe"']],
  ["… is full", ["ann@example.org is full", "bob@example.org is full"]],
  ["Disk sda… of 4", ["Disk sda1 of 4", "Disk sda2 of 4"]],
  [
    "connect ECONNREFUSED …:5432",
    ["connect ECONNREFUSED 10.0.0.1:5432", "connect ECONNREFUSED 10.0.0.2:5432"],
  ],
  ['Row "users", …: locked', ['Row "users", 1: locked', 'Row "users", 2: locked']],
  ["", ["", ""]],
])("a group keeps the words that all its messages share: %s", (shared, messages) => {
  expect(new Set(messages.map(commonMessage)).size).toBe(1);
  expect(sharedMessage(messages)).toBe(shared);
  expect(sharedMessage(messages.toReversed())).toBe(shared);
});

test("long messages are cut, and those that do not line up keep only their constant parts", () => {
  expect(sharedMessage(["word ".repeat(1_000)]).length).toBeLessThanOrEqual(301);
  expect(sharedMessage(["Row 1 is locked", "Row 1 is gone"])).toBe("Row … is locked");
});
