import { expect, test } from "vitest";
import { runEvents } from "../../../sim/events/run-events.ts";
import { builtWith } from "../../../sim/mutations/run-mutation.ts";
import { findingText } from "../../../sim/oracle/finding.ts";

const SEEDS = Array.from({ length: 8 }, (_, index) => index + 1);
/** A known bug is looked for in the odd seeds, which have faults, up to this one. */
const SEARCH_MAX = 99;

// `npm run sim -- --events --aimed --seed N` shows all of a failure.
test("events: their promises and those of digests hold under aimed faults", async () => {
  const played = new Set<string>();
  for (const seed of SEEDS) {
    const report = await runEvents(seed, { aimed: true });
    expect(report.findings.map((finding) => `seed ${seed}: ${findingText(finding)}`)).toEqual([]);
    for (const [what, count] of [...(report.played ?? []), ...report.verdicts]) {
      if (count > 0) played.add(what);
    }
  }
  const ofSends = ["repeated sends", "interrupted sends", "signals of events", "cancels of events"];
  const others = ["full lists", "shorter lists", "retries of lists", "limits: pause"];
  expect([...played]).toEqual(expect.arrayContaining([...ofSends, ...others]));
});

const TAGGED = "src/task/query/tagged-tasks.ts";
const REACH = "src/broker/events/reach.ts";
const RECORD = "src/broker/enqueue/idempotency-record.ts";
const ADD_ITEM = "src/broker/enqueue/add-item.ts";

test.each([
  {
    name: "a send misses the children that inherit its tag",
    file: TAGGED,
    find: "if (!hasSteps(task.state))",
    replace: "if (true)",
    caughtBy: "F1",
  },
  {
    name: "a send leaves out its cancels",
    file: REACH,
    find: 'if (call.op === "cancel") {',
    replace: 'if (call.op === "cancel") { return false;',
    caughtBy: "F1",
  },
  {
    name: "the signal of a repeat has another id",
    file: REACH,
    find: "const id = ",
    replace: "const id = nextSequence() + ",
    caughtBy: "F2",
  },
  {
    name: "a repeat ignores the record of a start",
    file: RECORD,
    find: "guards: [keyAbsent(key)],",
    replace: "guards: [],",
    caughtBy: "F2",
  },
  {
    name: "a repeat takes a new moment",
    file: "src/app/event-send.ts",
    find: "if (earlier) return earlier;",
    replace: "if (earlier) return beginSend(store, undefined, 0, services.nextSequence);",
    also: {
      find: "once === undefined ? nextSequence() : String(asOf)",
      replace: "once ?? nextSequence()",
    },
    caughtBy: "F3",
  },
  {
    name: "an item is appended without its record",
    file: ADD_ITEM,
    find: "withEffect?.(list.id)",
    replace: "undefined",
    caughtBy: "G1",
  },
  {
    name: "an item is put in front",
    file: ADD_ITEM,
    find: "[...stored, ...(call.input as readonly unknown[])]",
    replace: "[...(call.input as readonly unknown[]), ...stored]",
    caughtBy: "G2",
  },
  {
    name: "a full list takes more items",
    file: ADD_ITEM,
    find: "if (isFull(stored, size)) return undefined;",
    replace: "",
    caughtBy: "G3",
  },
  {
    name: "a list is due with its second item",
    file: ADD_ITEM,
    find: "isFull(items, size));",
    replace: "true);",
    caughtBy: "G3",
  },
  {
    name: "a list takes items between two attempts",
    file: ADD_ITEM,
    find: "state?.takenAt !== undefined",
    replace: 'state?.state === "running"',
    also: { file: "src/broker/moves/claim-holder.ts", find: " && !hasBegun(current)", replace: "" },
    caughtBy: "G4",
  },
  {
    name: "the pause of a type does not void the takes that are under way",
    file: "src/broker/types.ts",
    find: "await this.#voidEarlierTakes(name, change.revision)",
    replace: "change.revision",
    caughtBy: "limits",
  },
])("events: the simulation finds that $name", async ({ name, caughtBy, also, ...edit }) => {
  const edits = also ? [edit, { ...edit, ...also }] : [edit];
  const broken = await builtWith({ name, edits }, "sim/events/run-events.ts");
  let found: string | undefined;
  for (let seed = 1; !found && seed <= SEARCH_MAX; seed += 2) {
    found = (await (broken.runEvents as typeof runEvents)(seed)).findings[0]?.invariant;
  }
  expect(caughtBy.split(" ")).toContain(found);
});
