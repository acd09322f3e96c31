/** The main rule of deploys during a turn. The long file beside this one has all cases. */
import { expect, test } from "vitest";
import { startDeployed } from "./deployed-turn.ts";
import { BOB, paying, plain } from "./deploys.ts";

test.each([
  ["approved", "its default changes", plain(paying(900))],
  ["finished", "its tool is removed", () => ({})],
] as const)("runAgent: a call that is %s stays as shown when %s", async (state, _, after) => {
  await using turn = await startDeployed(plain(paying(100)), { state });
  await turn.deploy(after);
  await turn.approve();
  expect(turn.ran).toEqual([BOB]);
  expect(await turn.savedCall()).toMatchObject({ input: BOB, output: "paid" });
});
