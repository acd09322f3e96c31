import { expect, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

const PEOPLE = ["anna+shop@example.com", "Jörg Müller", "it's 東京"];

test("keys: a limit's may be what people have as one, and is shown as it was given", async () => {
  await using world = createWorld();
  const mail = defineTask({
    name: "mail",
    run: (_to: string) => {},
    limit: { key: (to) => to, running: 1 },
  });
  const app = await world.app([mail]);
  const waiting = await Promise.all(PEOPLE.flatMap((to) => [mail.delay(to), mail.delay(to)]));
  for (const to of PEOPLE) {
    await app.limits.set("mail", { key: to, running: 2 });
    await app.limits.pause("mail", { key: to });
  }
  const detail = await app.limits.get("mail");
  expect(detail.perKey.map(({ key, waiting, count }) => [key, waiting, count])).toEqual(
    expect.arrayContaining(PEOPLE.map((to) => [to, 2, 2])),
  );
  expect(Object.keys(detail.keys).sort()).toEqual(PEOPLE.toSorted());
  expect(detail.paused.map(({ key }) => key).sort()).toEqual(PEOPLE.toSorted());
  const why = await app.tasks.why(waiting[2]?.id ?? "");
  expect(why.reasons.find(({ code }) => code === "limit-paused")).toMatchObject({
    text: expect.stringContaining("was paused for Jörg Müller"),
    remedy: "etask limits resume mail --key 'Jörg Müller'",
  });
  for (const to of PEOPLE) await app.limits.resume("mail", { key: to });
  await app.createWorker().start();
  await world.drive(Promise.all(waiting.map((task) => task.result())));
});

test("keys: those that make several calls one task likewise", async () => {
  await using world = createWorld();
  const greet = defineTask({ name: "greet", run: (_to: string) => {} });
  const app = await world.app([greet]);
  for (const to of PEOPLE) {
    const first = await greet.delay(to, { unique: to });
    expect((await greet.delay(to, { unique: to })).id).toBe(first.id);
    expect(await first.state()).toMatchObject({ unique: to });
    const per = await greet.delay(to, { throttle: { key: to, per: "1h" } });
    expect(await per.state()).toMatchObject({ throttle: { key: to } });
    const last = await greet.delay(to, { debounce: { key: to, wait: "1s" } });
    expect(await last.state()).toMatchObject({ debounce: { key: to } });
  }
  await app.schedules.create("s", { task: "greet", every: "1h", unique: "a b" });
  expect(await app.schedules.get("s")).toMatchObject({ unique: "a b" });
  // Once more afterwards waits by a limit, whose keys are shorter.
  const url = `https://example.com/?${"q=1&".repeat(45)}`;
  const again = { unique: { key: url, again: true } } as const;
  await app.createWorker().start();
  const handles = [await greet.delay("x", again), await greet.delay("y", again)];
  await world.drive(Promise.all(handles.map((task) => task.result())));
});
