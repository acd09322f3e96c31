/** An alert tells the whole incident, and its command finishes the job. */
import { expect, test } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import { type AlertPost, defineTask, FinalError, type TaskView } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { withoutPayloads } from "../../../src/task/read/without-payloads.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld, type World } from "../../support/world.ts";

const coded = (code: string, message = "no") => Object.assign(new Error(message), { code });
const ERRORS = {
  declined: () => coded("card_declined"),
  refused: () => coded("ECONNREFUSED"),
  fetch: () =>
    new TypeError("fetch failed", { cause: coded("ECONNRESET", "read from 10.0.0.5:443") }),
  bug: () => new RangeError("secret"),
  final: () => new FinalError("no", { cause: coded("NoSuchKey") }),
  token: () => coded("sk_live_51Hx9"),
  revoked: () => Object.assign(new Error("secret"), { status: 401 }),
  gone: () => Object.assign(new Error("secret"), { status: "gone", statusCode: 410 }),
  loud: () => new Error(`@ada <!here> https://bob:pw@evil.example/x ${"y".repeat(500)}`),
  any: () => new AggregateError([coded("ETIMEDOUT", "secret")], "All promises were rejected"),
  unnamed: () => Object.assign(new Error("no"), { name: "API_ERROR 7" }),
};
type Kind = keyof typeof ERRORS;
const TYPES = ["charge", "in-step", "in-child"] as const;

async function setup(
  world: World,
  options: { messages?: boolean; attempts?: number; isEncrypted?: boolean } = {},
) {
  const { attempts = 1, isEncrypted, ...alerts } = options;
  const mended = new Set<Kind>();
  const run = (kind: Kind) => {
    if (!mended.has(kind)) throw ERRORS[kind]();
  };
  const retry = { attempts, backoff: "constant", delay: "1m" } as const;
  const charge = defineTask({ name: "charge", retry, run });
  const inStep = defineTask({
    name: "in-step",
    run: (kind: Kind, ctx) => ctx.step("pay", () => run(kind)),
  });
  const inChild = defineTask({ name: "in-child", run: (kind: Kind, ctx) => ctx.run(inStep, kind) });
  const posts: string[] = [];
  const send = ({ text }: AlertPost) => void posts.push(text);
  const app = await world.app([charge, inStep, inChild], {
    beat: true,
    ...(isEncrypted && { codec: encrypt({ keys: [Buffer.alloc(32)] }) }),
    alerts: { send, ...alerts },
  });
  await world.drive(app.createWorker({ idle: false }).start());
  const fail = async (name: string, kind: Kind, count: number, then: string = "30s") => {
    for (let n = 0; n < count; n += 1) await world.drive(app.tasks.enqueue(name, kind));
    await world.clock.advance(then as "30s");
  };
  /** Does what the last command to retry in a text does. */
  const follow = async (text = "") => {
    const [, line = ""] =
      [...text.matchAll(/etask tasks retry (.*) --skip-warnings/g)].at(-1) ?? [];
    const pairs = [...line.matchAll(/--(\w+) (\S+)/g)].map(([, name, value]) => [name, value]);
    expect(pairs, text).not.toEqual([]);
    const filter = { ...Object.fromEntries(pairs), skipWarnings: true };
    return (await world.drive(app.tasks.retryMany(filter))).retried;
  };
  const findings = (see?: (task: TaskView) => TaskView) =>
    world.drive(diagnose(app.store, world.clock, see && { see }));
  return { app, mended, posts, fail, follow, findings };
}

test.each(TYPES)(
  "a new kind of error is posted, and its command retries it all: %s",
  async (name) => {
    await using world = createWorld();
    const { mended, posts, fail, follow } = await setup(world);
    await fail(name, "declined", 1);
    expect(posts).toHaveLength(1);
    for (const [kind, word] of [
      ["refused", "ECONNREFUSED"],
      ["fetch", "ECONNRESET"],
      ["bug", "only:RangeError"],
      ["final", "NoSuchKey"],
    ] as const) {
      await fail(name, kind, 1);
      const post = posts.at(-1);
      expect(post).toContain(`--error ${word} --since`);
      await fail(name, kind, 4);
      mended.add(kind);
      expect(await follow(post)).toBe(5);
      await world.clock.advance("11m");
    }
  },
);

test("a new kind of error is also posted while tasks still have attempts", async () => {
  await using world = createWorld();
  const { posts, fail } = await setup(world, { attempts: 20 });
  await fail("charge", "declined", 5, "2m");
  await fail("charge", "refused", 2, "2m");
  expect(posts.filter((text) => text.includes("WARNING retry-later"))).toEqual([
    expect.stringContaining("card_declined"),
    expect.stringContaining("ECONNREFUSED"),
  ]);
});

test("a type has five groups at most, and the last one is only listed", async () => {
  await using world = createWorld();
  const { fail, findings } = await setup(world);
  const kinds = ["declined", "refused", "fetch", "bug", "final", "token"] as const;
  for (const [index, kind] of kinds.entries()) await fail("charge", kind, 9 - index, "1s");
  const found = await findings();
  expect(found.map(({ subject }) => subject?.count).sort()).toEqual([6, 7, 8, 9, 9]);
  expect(found.filter(({ fix }) => !fix).map(({ command }) => command)).toEqual([
    expect.stringMatching(/^etask tasks failed --name charge --since \S+$/),
  ]);
});

test("late in an incident, the command still reaches back to its beginning", async () => {
  await using world = createWorld();
  const { fail, follow, findings } = await setup(world);
  await fail("charge", "refused", 3, "3h");
  for (let round = 0; round < 9; round += 1) await fail("charge", "refused", 2, "8m");
  expect(await follow((await findings())[0]?.command)).toBe(18);
});

test("the last post says how many tasks are still failed, and how to retry them", async () => {
  await using world = createWorld();
  const { mended, posts, fail, follow } = await setup(world);
  for (let round = 0; round < 3; round += 1) await fail("charge", "refused", 4, "10m");
  await world.clock.advance("7m");
  const left =
    /RESOLVED failed: charge \(ECONNREFUSED\): no new failures for 1\dm.*\. 12 tasks are/;
  expect(posts).toEqual([expect.stringContaining("4 charge tasks"), expect.stringMatching(left)]);
  mended.add("refused");
  expect(await follow(posts[1])).toBe(12);

  await fail("charge", "bug", 2);
  mended.add("bug");
  await follow(posts.at(-1));
  await world.clock.advance("2m");
  expect(posts.at(-1)).toMatch(/RESOLVED .*no new failures, and no task is still failed$/);
});

test.each(TYPES)("errors that differ only in their status are told apart: %s", async (name) => {
  await using world = createWorld();
  const { mended, posts, fail, follow } = await setup(world);
  await fail(name, "gone", 1);
  await fail(name, "revoked", 3);
  mended.add("revoked");
  expect(posts.at(-1)).toContain("--error status:401");
  expect(await follow(posts.at(-1))).toBe(3);
});

test("a command shows no code that its reader may not see", async () => {
  await using world = createWorld();
  const { posts, fail, findings } = await setup(world);
  await fail("charge", "token", 1);
  await fail("charge", "declined", 1);
  expect(posts.join()).not.toContain("sk_live");
  expect(JSON.stringify(await findings(withoutPayloads))).not.toContain("declined");
});

test.each(TYPES)("an alert shows an error's status, but not its message: %s", async (name) => {
  await using world = createWorld();
  const { posts, fail } = await setup(world);
  await fail(name, "revoked", 1, "20m");
  await fail(name, "gone", 1);
  expect(posts.join()).toMatch(/status 401.*status 410/s);
  expect(posts.join()).not.toContain("secret");
});

test("with messages, an alert quotes them without a mention, a link or a password", async () => {
  await using world = createWorld();
  const { app, posts, fail } = await setup(world, { messages: true });
  await fail("in-child", "fetch", 1);
  expect(posts[0]).toContain('Message: "fetch failed: read from 10.0.0.5:443"');
  await fail("charge", "loud", 1);
  const [quote = ""] = /Message: .*/.exec(posts[1] ?? "") ?? [];
  expect(quote.replaceAll("\u200b", "")).toMatch(/"@ada <!here> https:\/\/bob:\*\*\*@evil.*y…"$/);
  expect(quote).not.toMatch(/@ada|<!|:\/\/|evil\.example/);
  expect(quote.length).toBeLessThan(230);
  const { entries } = await app.store.range(prefixRange("beat/alerts"));
  expect(entries.map(({ value }) => Buffer.from(value)).join()).not.toContain("fetch failed");
});

test.each(TYPES)("the command for errors without a code retries no others: %s", async (name) => {
  await using world = createWorld();
  const { posts, fail, follow } = await setup(world);
  const commands: (string | undefined)[] = [];
  for (const kind of ["loud", "token"] as const) {
    await fail(name, kind, 2);
    commands.push(posts.at(-1));
  }
  await fail(name, "declined", 3);
  await fail(name, "unnamed", 1);
  // An alert may show neither the token nor the odd name, so those errors are one group.
  if (name === "charge") expect(await follow(commands[0])).toBe(5);
  else expect(await follow(commands[1])).toBe(3);
});

test("an incident that goes on among the rarest errors is not resolved", async () => {
  await using world = createWorld();
  const { posts, fail } = await setup(world);
  await fail("charge", "refused", 1);
  for (const kind of ["declined", "fetch", "bug", "final", "loud"] as const) {
    await fail("charge", kind, 5, "1s");
  }
  for (let round = 0; round < 3; round += 1) await fail("charge", "refused", 1, "2m");
  expect(posts.join()).not.toContain("RESOLVED");
  await world.clock.advance("25m");
  expect(posts.join()).toMatch(/\(ECONNREFUSED\): no new failures for \d\dm.*\. 4 tasks are/);
});

test("the end of the fifth group does not say that its type has stopped failing", async () => {
  await using world = createWorld();
  const { posts, fail } = await setup(world);
  for (const kind of ["refused", "fetch", "bug", "final", "loud"] as const) {
    await fail("charge", kind, 1, "0s");
  }
  for (let round = 0; round < 10; round += 1) await fail("charge", "declined", 2, "2m");
  expect(posts.join()).toContain("RESOLVED failed: charge: ");
  expect(posts.join()).not.toContain("charge: no new failures");
});

test.each(TYPES)("with a codec, a message is quoted but not stored: %s", async (name) => {
  await using world = createWorld();
  const { posts, fail } = await setup(world, { messages: true, isEncrypted: true });
  await fail(name, "bug", 1);
  expect(posts[0]).toContain('Message: "secret"');
  const { entries } = await world.store.range(prefixRange("beat/alerts"));
  const stored = entries.map(({ value }) => Buffer.from(value)).join();
  expect(stored).toContain("RangeError");
  expect(stored).not.toContain("secret");
});

test.each(TYPES)("an AggregateError is told by its errors: %s", async (name) => {
  await using world = createWorld();
  const { app, posts, fail, findings } = await setup(world);
  await fail(name, "any", 1);
  expect(posts.join()).toContain("AggregateError: ETIMEDOUT");
  expect(posts.join()).not.toContain("secret");
  const [letter] = (await app.tasks.failed()).items;
  const [why] = (await app.tasks.why(letter?.id ?? "")).reasons;
  for (const line of [letter?.error.message, why.text, (await findings())[0]?.cause]) {
    expect(line).toContain("All promises were rejected: secret (ETIMEDOUT)");
  }
});
