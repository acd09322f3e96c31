/** The previous release posts the alerts that we have stored, and we post those that it has. */
import { beforeAll, expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { HANG_MS } from "../../support/hang.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { loadRelease } from "./load-release.ts";

beforeAll(() => buildRelease(PREVIOUS_RELEASE).then(() => {}), 2 * HANG_MS);

test.each(["previous", "current"])("alerts that the %s release has stored go on", async (first) => {
  const old = await loadRelease(PREVIOUS_RELEASE);
  const [one, other] = first === "previous" ? [old, current] : [current, old];
  const { clock, random, storage, drive } = createWorld();
  await useThirdLayout(storage.open());
  const posts: current.AlertPost[] = [];
  const start = async (etask: typeof current, send: current.AlertSender) => {
    const pay = etask.defineTask({
      name: "pay",
      async run(_: undefined, ctx) {
        const undo = () => Promise.reject(new etask.FinalError("No refund."));
        await ctx.step("charge", () => 1, { undo });
        throw new etask.FinalError("Returned.");
      },
    });
    const shared = { clock, random, tasks: [pay], logger: false, alerts: { send } } as const;
    const app = await drive(etask.createApp({ store: storage.open(), ...shared }));
    await drive(app.createWorker({ awake: 0 }).start());
    return app;
  };
  const record = (post: current.AlertPost) => void posts.push(post);
  const idsWith = (status: string) =>
    posts
      .flatMap(({ findings }) => findings)
      .flatMap((each) => (each.code === "undo-failed" && each.status === status ? each.id : []));

  // The first release stores the alerts, but cannot post them.
  const storing = await start(one, () => Promise.reject(new Error("down")));
  for (const id of ["a", "b"]) await drive(storing.tasks.enqueue("pay", undefined, { id }));
  await clock.advance("25s");
  // Without their findings, the next poster has only the stored texts.
  for (const id of ["a", "b"]) await drive(storing.findings.dismiss(id));
  await drive(storing.close());
  const posting = await start(other, record);
  await clock.advance("50s");
  await drive(posting.close());
  expect(idsWith("error")).toHaveLength(2);
  for (const id of ["a", "b"]) {
    expect(posts[0]?.text).toMatch(new RegExp(`task ${id} \\(pay\\) could not be undone`));
  }
  // Findings of one kind and cause are shown together, with the command of the first.
  expect(posts[0]?.text).toMatch(/For the first only, run: etask tasks retry a$/m);

  const resolving = await start(one, record);
  await clock.advance("3m");
  await drive(resolving.close());
  expect(idsWith("error")).toHaveLength(2);
  expect(idsWith("resolved").sort()).toEqual(idsWith("error").sort());
  const ends = posts.flatMap(({ text }) => text.match(/RESOLVED undo-failed.*/g) ?? []);
  expect(ends.join()).toContain("could not be undone");
  expect(ends.join()).not.toMatch(/Cause:|Next:/);
});
