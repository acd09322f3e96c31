/** `etask tasks retry --accept-code` */
import { expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { divergedOrders } from "../../support/diverged-orders.ts";
import { jsonLines, makeSandbox } from "./command.ts";
import { withinTerminal } from "./within.ts";

const ACCEPT = ["tasks", "retry", "--accept-code"];
const PLAN = "  requested:  pay\n  recorded:   charge\n  may lose:   the undo of charge";

test("retry --accept-code: shows the divergence and asks first, by id and by filter", async () => {
  await using sandbox = await makeSandbox();
  const { order, pause, finish } = divergedOrders();
  await using app = await createApp({
    store: sandbox.store,
    tasks: [order],
    beat: false,
    logger: false,
  });
  const ids = ["a1", "b1", "b2", "c1", "c2"];
  await pause(app, ids, "pay");
  const revisions = async () => (await app.tasks.list()).items.map(({ revision }) => revision);
  const answering = (typed: string, ...args: string[]) =>
    withinTerminal(sandbox.store, typed, ...ACCEPT, ...args);

  for (const [selector, shown] of [
    ["a1", "a1"],
    ["--prefix=b", "b1, b2"],
  ] as const) {
    const before = await revisions();
    const plan = `Plan for ${shown}:\n${PLAN}`;
    const { stdout } = await sandbox.etask(...ACCEPT, selector, "--dry-run");
    expect(stdout).toContain(plan);
    expect(stdout).toMatch(/caution: +If "pay" is the step "charge" .* would be done again/i);
    const asked = expect.stringMatching(new RegExp(`${plan}.*\\[y/N]`, "s"));
    expect(await answering("n\n", selector)).toMatchObject({ code: 1, stdout: "", stderr: asked });
    expect(await revisions()).toEqual(before);
    expect(await answering("y\n", selector)).toMatchObject({ code: 0, stderr: asked });
  }

  const script = await sandbox.etask(...ACCEPT, "--all", "--limit=1", "--json");
  const divergence = { id: "c1", requested: "pay", recorded: "charge", undosAtRisk: ["charge"] };
  expect(jsonLines(script.stdout)).toMatchObject([
    { ids: ["c1"], more: true, divergences: [divergence] },
  ]);
  expect(await answering("", "--all", "--yes")).toMatchObject({ code: 0, stdout: "c2\n" });
  await finish(app, ids);
  expect((await sandbox.etask(...ACCEPT, "--all")).stderr).toContain("No matching workflow");
});
