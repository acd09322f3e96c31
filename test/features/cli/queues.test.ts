import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { HANG_MS } from "../../support/hang.ts";
import { jsonLines, makeSandbox } from "./command.ts";
import { withinOn } from "./within.ts";

test("queues pause, get and resume: say who did it and from when on it holds", async () => {
  await using sandbox = await makeSandbox();
  const pause = ["queues", "pause", "mail", "--reason", "relay is down", "--by", "anna"];
  const { code, stdout } = await sandbox.etask(...pause);
  expect({ code, stdout: stdout.replace(/\d+/, "7") }).toEqual({
    code: 0,
    stdout: "mail is paused as of revision 7",
  });
  const again = await sandbox.etask("queues", "pause", "mail");
  expect(again.stdout).toBe("mail is paused already; nothing changed");
  const get = await sandbox.etask("queues", "get", "mail");
  expect(get.stdout).toMatch(/\nstate {8}paused since .*Z by anna: relay is down\nrevision/);
  const list = await sandbox.etask("queues", "list");
  expect(list.stdout).toMatch(/^QUEUE .*STATE\nmail .* paused$/);
  const resume = await sandbox.etask("queues", "resume", "mail", "--json");
  expect(jsonLines(resume.stdout)).toMatchObject([{ queue: "mail", changed: true }]);
  expect((await sandbox.etask("queues", "list")).stderr).toMatch(/^No queues/);
});

test("queues set: lays settings over what is there, none takes one back", async () => {
  await using sandbox = await makeSandbox();
  const retry = ["--retry-attempts", "5", "--retry-delay", "10s", "--retry-backoff", "linear"];
  const rest = ["--timeout", "30s", "--retention-failed", "2d", "--order", "strict"];
  const limits = ["--concurrency", "2", "--keep-count", "100", "--keep-bytes", "4096"];
  const first = await sandbox.etask("queues", "set", "q", ...retry, ...rest, ...limits);
  expect(first).toMatchObject({ code: 0, stderr: "" });
  const back = ["--retry-attempts", "none", "--order", "none", "--keep-bytes", "none"];
  await sandbox.etask("queues", "set", "q", ...back);
  const [view] = jsonLines((await sandbox.etask("queues", "get", "q", "--json")).stdout);
  expect(view?.settings).toEqual({
    timeout: { softMs: 30_000, hardMs: 40_000 },
    retention: { succeededMs: 3_600_000, failedMs: 172_800_000, succeededByDefault: 1 },
    concurrency: 2,
    keep: { count: 100 },
  });
  for (const wrong of [[], ["--concurrency", "0"], ["--retry-delay", "1s"], ["--order", "x"]]) {
    expect((await sandbox.etask("queues", "set", "q", ...wrong)).code).toBe(2);
  }
});

test("queues drain and purge: a purge needs the name once more", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(async (app) => {
    for (const n of [1, 2, 3]) await app.tasks.enqueue("x", n, { queue: "mail" });
    await app.tasks.enqueue("x", 4, { queue: "mail", in: "1h" });
  });
  const drain = await sandbox.etask("queues", "drain", "mail", "--timeout", `${HANG_MS}ms`);
  expect(drain).toMatchObject({ code: 0, stdout: "mail is paused and has no running tasks" });
  const none = await sandbox.etask("queues", "purge", "mail");
  expect(none.code).toBe(2);
  expect(none.stderr).toMatch(/add --confirm mail/);
  const wrong = await sandbox.etask("queues", "purge", "mail", "--confirm", "mial");
  expect(wrong.code).toBe(2);
  const purge = await sandbox.etask("queues", "purge", "mail", "--confirm", "mail");
  expect(purge.stdout).toBe("3 tasks removed from mail");
  const rest = ["--confirm", "mail", "--include-scheduled", "--json"];
  const all = await sandbox.etask("queues", "purge", "mail", ...rest);
  expect(jsonLines(all.stdout)).toEqual([{ queue: "mail", removed: 1 }]);
});

test("queues purge: of a long queue it says how far it is", { tags: "long" }, async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within((app) =>
    Promise.all(
      Array.from({ length: 2_000 }, (_, n) => app.tasks.enqueue("x", n, { queue: "mail" })),
    ),
  );
  let now = Date.now();
  const hasty = {
    ...systemClock,
    now: () => {
      now += 3_000;
      return now;
    },
  };
  const purge = ["queues", "purge", "mail", "--confirm", "mail", "--store", sandbox.store];
  const { stdout, stderr } = await withinOn(hasty, ...purge);
  expect(stdout).toBe("2000 tasks removed from mail\n");
  expect(stderr).toMatch(/^960 tasks removed so far\n1920 tasks/);
});
