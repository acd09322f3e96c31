import { beforeAll, expect, test } from "vitest";
import { HANG_MS } from "../../support/hang.ts";
import { measureLooks } from "./looks.ts";

type Looks = Awaited<ReturnType<typeof measureLooks>>;

const COUNT = 1_000;
const INPUT_BYTES = 3_000;

let small: Looks;
let large: Looks;

beforeAll(async () => {
  small = await measureLooks(COUNT, 0);
  large = await measureLooks(COUNT, INPUT_BYTES);
}, 2 * HANG_MS);

/** How many inputs a look receives in these calls. */
function expectInputs(look: string, calls: "all" | "ready") {
  const [without, withInputs] = [small.get(look)?.[calls], large.get(look)?.[calls]];
  const bytes = Number(withInputs?.bytes) - Number(without?.bytes);
  return expect(Math.round(bytes / INPUT_BYTES), withInputs?.table);
}

test.each([
  ["why", 5],
  ["why of a limit", 15],
  // It reads as many keys as ten tasks and some of their steps may have.
  ["tasks.list", 60],
  ["tasks.list scheduled", 60],
  ["limits.list", 0],
  ["limits.get", 0],
  ["/scale", 5],
])("looks: %s receives at most %i inputs of the backlog", (look, most) => {
  expectInputs(look, "all").toBeLessThanOrEqual(most);
});

// Only the value of a scheduled task tells its queue, and `doctor` checks the records themselves.
test.each([
  ["doctor", 25],
  ["queues.list", 5],
])("looks: %s receives at most %i inputs from the lines of limits", (look, most) => {
  expectInputs(look, "ready").toBeLessThanOrEqual(most);
});
