/** An alert is resolved only when its problem has ended, and its last post says what is left. */
import { expect, test } from "vitest";
import { readAftermath } from "../../../src/diagnosis/aftermath.ts";
import { defineTask } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { every, failWith, numbers, openCrowd, orderWith } from "./crowds.ts";

test("a task that still waits for its retry is named after the service has recovered", async () => {
  await using world = createWorld();
  const run = (n: number) => (n < 0 ? failWith("EBUSY") : undefined);
  const sms = defineTask({ name: "sms", retry: every("1h"), run });
  const { lines, posts } = await openCrowd(world, [sms]);
  await world.drive(sms.delay(-1));
  await world.clock.advance("3m");
  await world.drive(sms.delayMany(numbers(50)));
  await world.clock.advance("150s");
  expect(lines(/RESOLVED/)).toEqual([
    expect.stringMatching(/retry-later: .*\. 1 sms task is still waiting for a retry$/),
  ]);
  expect(posts.at(-1)?.text).toMatch(/run: etask tasks list --name sms --state scheduled$/);
});

test.for([
  [3, "3 sms tasks are still failed"],
  [0, "No such task is left waiting, paused or failed"],
] as const)("the end of retries says that %i tasks have failed for good", async ([lost, text]) => {
  await using world = createWorld();
  const sms = defineTask({
    name: "sms",
    retry: { ...every("2m"), attempts: 2 },
    run: (n: number, ctx) => (n < lost || ctx.attempt === 1 ? failWith("EBUSY") : undefined),
  });
  const { lines } = await openCrowd(world, [sms]);
  await world.drive(sms.delayMany(numbers(5)));
  await world.clock.advance("5m");
  expect(lines(/RESOLVED retry-later/)).toEqual([expect.stringContaining(text)]);
});

test("the end of failures says that the retried tasks have not succeeded yet", async () => {
  await using world = createWorld();
  let code = "EPIPE";
  const retry = { ...every("1h"), noRetry: ["EPIPE"] };
  const sms = defineTask({ name: "sms", retry, run: (_: number) => failWith(code) });
  const { app, lines } = await openCrowd(world, [sms]);
  await world.drive(sms.delayMany(numbers(2)));
  await world.clock.advance("1m");
  code = "EBUSY";
  await world.drive(app.tasks.retryMany({ name: "sms" }));
  await world.clock.advance("2m");
  expect(lines(/RESOLVED failed/)).toEqual([
    expect.stringContaining("no task is still failed. 2 sms tasks are still waiting for a retry"),
  ]);
});

test("the end of a pause says what still waits, and what has expired meanwhile", async () => {
  await using world = createWorld();
  const mail = defineTask({ name: "mail", limit: { starts: "1/1h" }, run: (_: number) => {} });
  const { app, lines } = await openCrowd(world, [mail]);
  await world.drive(app.queues.pause("default"));
  await world.drive(mail.delayMany(numbers(5)));
  await world.drive(mail.delay(5, { expiresIn: "1m" }));
  await world.clock.advance("2m");
  await world.drive(app.queues.resume("default"));
  await world.clock.advance("2m");
  expect(lines(/RESOLVED paused/)).toEqual([
    expect.stringMatching(
      /1 mail task is still expired\. 4 tasks are still waiting in queue default$/,
    ),
  ]);
});

test("the end of expiries only lists them, even if their stored alert allows a retry", async () => {
  await using world = createWorld();
  const mail = defineTask({ name: "mail", expiresIn: "1s", run: () => {} });
  await openCrowd(world, [mail]);
  const since = new Date(world.clock.now()).toISOString();
  await world.drive(mail.delay(undefined, { queue: "other" }));
  await world.clock.advance("16m");
  const incident = { filter: { name: "mail", state: "expired", since }, mayRetry: true } as const;
  expect(await world.drive(readAftermath(world.store, world.clock.now(), incident))).toEqual({
    message: expect.stringContaining("1 task is still expired"),
    advice: `To list them, run: etask tasks list --name mail --state expired --since ${since}`,
  });
});

test("an alert stays open while its tasks wait, although another finding has replaced it", async () => {
  await using world = createWorld();
  const mail = defineTask({ name: "mail", run: (_: number) => {} });
  const { app, lines } = await openCrowd(world, [mail]);
  for (const queue of ["one", "other"]) {
    await world.drive(mail.delay(0, { queue }));
    await world.clock.advance("3m");
  }
  expect(lines(/ERROR no-worker/)).toHaveLength(2);
  expect(lines(/RESOLVED/)).toEqual([]);
  await world.drive(app.createWorker({ queues: ["one", "other"], idle: false }).start());
  await world.clock.advance("3m");
  expect(lines(/RESOLVED no-worker.*No such task is left/)).toHaveLength(2);
});

test("a rollback that pauses the newer workflows does not resolve the alert", async () => {
  await using world = createWorld();
  const crowd = await openCrowd(world, [orderWith("charge")]);
  let { app, worker } = crowd;
  const enqueueAndDeploy = async (count: number, step: string) => {
    for (const n of numbers(count)) await world.drive(app.tasks.enqueue("order", n));
    await world.clock.advance("5s");
    await world.drive(worker.stop());
    ({ app, worker } = await crowd.startWorker([orderWith(step)]));
  };
  await enqueueAndDeploy(2, "charge card");
  await world.clock.advance("6m");
  expect(crowd.lines(/ERROR replay-failed/)).toHaveLength(1);
  await enqueueAndDeploy(3, "charge");
  await world.clock.advance("7m");
  expect(crowd.lines(/RESOLVED replay-failed/)).toEqual([]);
  await enqueueAndDeploy(0, "charge card");
  await world.clock.advance("3m");
  expect(crowd.lines(/RESOLVED replay-failed.*No such task is left/)).toHaveLength(1);
});

test("the end of a missing Beat says which tasks have failed meanwhile", async () => {
  await using world = createWorld();
  const posts: string[] = [];
  const mail = defineTask({ name: "mail", retry: { attempts: 1 }, run: () => failWith("EPIPE") });
  const alerts = { send: ({ text }: { text: string }) => void posts.push(text) };
  const app = await world.app([mail], { beat: false, alerts });
  await world.drive(app.createWorker({ idle: false }).start());
  await world.clock.advance("2m");
  await world.drive(mail.delay());
  app.createBeat().start();
  await world.clock.advance("2m");
  expect(posts.at(-1)).toMatch(/RESOLVED beat-missing.*1 mail task is still failed/);
});

test("a consequence that outlasts its cause is posted again, with its own advice", async () => {
  await using world = createWorld();
  const run = (n: number) => world.clock.sleep(n < 0 ? 600_000 : 1);
  const sync = defineTask({ name: "sync", limit: { running: 1 }, run });
  const { lines, posts } = await openCrowd(world, [sync]);
  await world.drive(sync.delayMany(numbers(10)));
  await world.clock.advance("1m");
  const hung = await world.drive(sync.delay(-1));
  await world.drive(sync.delayMany(numbers(5)));
  await world.clock.advance("90s");
  expect(lines(/↳ WARNING limit/)).toHaveLength(1);
  await world.drive(hung.cancel());
  await world.clock.advance("3m");
  expect(lines(/RESOLVED/)).toEqual([expect.stringMatching(/too-long: .* is still open$/)]);
  expect(posts.at(-1)?.text).toMatch(/^WARNING limit: 5 sync tasks .*restart that worker/m);
  await world.clock.advance("7m");
  expect(lines(/RESOLVED limit/)).toHaveLength(1);
});

test("alerts that end together name their leftover tasks once", async () => {
  await using world = createWorld();
  const run = (n: number) => (n < 0 ? failWith("EPIPE") : undefined);
  const mail = defineTask({ name: "mail", retry: { attempts: 1 }, run });
  const { app, lines } = await openCrowd(world, [mail]);
  for (const queue of ["one", "other"]) {
    await world.drive(mail.delay(0, { queue }));
    await world.clock.advance("3m");
  }
  await world.drive(mail.delay(-1));
  await world.drive(app.createWorker({ queues: ["one", "other"], idle: false }).start());
  await world.clock.advance("3m");
  expect(lines(/RESOLVED no-worker: no longer the case/)).toHaveLength(2);
  expect(lines(/1 mail task is still failed/)).toHaveLength(1);
  expect(lines(/For details, run: etask tasks list --name mail --state failed/)).toHaveLength(1);
});
