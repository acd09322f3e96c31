import { expect, test } from "vitest";
import { ROOT } from "../../../scripts/setup.mjs";
import { HANG_MS } from "../../support/hang.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import { breakingChanges, readUserTypes } from "./user-types.ts";

test("types: the record is that of the previous release (regenerate it with -u)", async () => {
  const types = readUserTypes(await buildRelease(PREVIOUS_RELEASE));
  const text = `${JSON.stringify(types, null, 2)}\n`;
  await expect(text).toMatchFileSnapshot(`./user-types-${PREVIOUS_RELEASE}.json`);
});

test(
  "types: the comparison finds what 0.5.0 broke",
  async () => {
    const before = readUserTypes(await buildRelease("0.4.0"));
    const after = readUserTypes(await buildRelease("0.5.0"), { like: before });
    expect(breakingChanges(before, after)).toEqual(
      expect.arrayContaining([
        "subclasses now inherit BaseTask.onFailed",
        "StepContext now requires setCost",
        "UndoContext now requires stepIdempotencyKey",
      ]),
    );
  },
  2 * HANG_MS,
);

test(
  "types: the comparison finds what 0.6.0 broke",
  async () => {
    const before = readUserTypes(await buildRelease("0.5.0"));
    const after = readUserTypes(await buildRelease("0.6.0"), { like: before });
    expect(breakingChanges(before, after)).toEqual(
      expect.arrayContaining([
        "dashboard/ChatHandlerOptions.authorize now requires argument 4",
        "UniqueOptions.replace may now be of type string",
      ]),
    );
  },
  2 * HANG_MS,
);

test("types: code of 0.5.0 meets only the changes that the changelog names", async () => {
  const before = readUserTypes(await buildRelease("0.5.0"));
  const changes = breakingChanges(before, readUserTypes(ROOT, { like: before }));
  const named = /(\.unique|^UniqueOptions)\.replace may now be of type string$/;
  expect(changes.filter((change) => !named.test(change))).toEqual([]);
});

test.each(["0.6.0", "0.7.0", "0.8.0"] as const)(
  "types: code of %s meets no change",
  async (release) => {
    const before = readUserTypes(await buildRelease(release));
    expect(breakingChanges(before, readUserTypes(ROOT, { like: before }))).toEqual([]);
  },
);

test("types: the comparison finds breaking members, and allows harmless ones", () => {
  const added: Readonly<Record<string, string>> = {
    StepContext: "charge(): void;",
    Store: "vacuum(): void;",
    WorkerOptions: "zone: string;",
    AgentCall: "peer: string;",
    BaseTask: "onSucceeded?(): void;",
    TaskContext: "harmless?: string;",
    App: "harmless(): void;",
    EraseReport: "harmless: number;",
  };
  const edit = (text: string) =>
    text
      .replaceAll(/(?:interface|class) (\w+).*\{$/gm, (head, name) => head + (added[name] ?? ""))
      .replaceAll("readonly largeResult?:", "readonly largeResult:")
      .replace("history(chat: ChatKey", "$&, limit: number")
      .replace("start(turn: NewTurn", "$&, signal?: AbortSignal")
      .replace("readonly allowEdits?: boolean", '$& | "own"')
      .replace("readonly regenerate:", "readonly regenerate?:");
  const before = readUserTypes(ROOT);
  const changes = breakingChanges(before, readUserTypes(ROOT, { like: before, edit }));
  expect(changes).toEqual(
    expect.arrayContaining([
      "StepContext now requires charge",
      "UndoContext now requires charge",
      "Store now requires vacuum",
      "WorkerOptions now requires zone",
      "tasks/rpc/AgentCall now requires peer",
      "StepOptions now requires largeResult",
      "subclasses now inherit BaseTask.onSucceeded",
      "dashboard/ChatHandlerOptions.history now requires argument 2",
      "dashboard/ChatHandlerOptions.allowEdits may now be of type string",
      "dashboard/NewTurn.regenerate may now be of type undefined",
    ]),
  );
  expect(changes.filter((change) => /harmless|\.start /.test(change))).toEqual([]);
});
