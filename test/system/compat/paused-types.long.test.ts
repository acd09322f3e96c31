/** Paused task types beside the previous release, which does not know them. */
import { expect, test } from "vitest";
import { createStarts } from "../../features/paused-types/support.ts";
import { noteEvents } from "../../support/events.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { loadRelease } from "./load-release.ts";

test("a pause is refused while an older worker has the type, and outlasts all others", async () => {
  const previous = await loadRelease(PREVIOUS_RELEASE);
  await using world = createWorld();
  using malformed = noteEvents("etask:record:malformed");
  using failures = noteEvents("etask:loop:failed");
  await useThirdLayout(world.store);
  const { seen, define } = createStarts();
  const mail = define("mail");
  const app = await world.app([mail]);
  const openOlder = (name: string) => {
    const tasks = [previous.defineTask({ name, run: () => void seen.push(`older ${name}`) })];
    const { clock, random } = world;
    const store = world.storage.open();
    return world.drive(previous.createApp({ store, tasks, clock, random, logger: false }));
  };
  const withType = await openOlder("mail");
  await world.drive(withType.createWorker({ name: "old-one" }).start());
  await expect(app.types.pause("mail")).rejects.toMatchObject({
    code: "SCHEMA_VERSION",
    message: expect.stringMatching(/still run it: old-one\S+ \(etask 0\.11\.0 on /),
  });
  expect(await world.store.get("queue/*")).toBeUndefined();
  await world.drive(withType.close());

  // This worker lacks the type, follows all settings, and leads as the Beat.
  const older = await openOlder("report");
  await world.drive(older.createWorker({ queues: "*" }).start());
  await world.clock.advance(30_000);
  await world.drive(app.createWorker().start());
  await app.types.pause("mail");
  const handle = await world.drive(mail.delay(1));
  const marked = JSON.parse(
    String(Buffer.from((await world.store.get("queue/default"))?.value ?? [])),
  );
  await older.queues.set("default", { concurrency: 3 });
  await older.queues.pause("default");
  await older.queues.resume("default");
  await world.drive((await world.drive(older.tasks.enqueue("report", 1))).result());
  await world.clock.advance(3_600_000);
  expect(await older.queues.list()).toMatchObject([
    { queue: "default", waiting: 1, settings: { concurrency: 3, typesAt: marked.typesAt } },
  ]);
  expect([seen, malformed.seen, failures.seen]).toEqual([["older report"], [], []]);
  await app.types.resume("mail");
  await world.drive(handle.result());
  await world.drive(older.close());
});
