/** etask inside a user's program: what it does to signals, listeners and the end of the process. */
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { startProgram } from "../../support/program.ts";
import { type ScenarioStore, scenarioStores } from "./stores.ts";

/**
 * Idle watches and connections are kept for 5 s or more. Here those timers take an hour, so a
 * program that waits for one of them does not end at all.
 */
const WITHOUT_IDLE_TIMERS = `
  import timers from "node:timers";
  import { syncBuiltinESMExports } from "node:module";
  const setTimer = timers.setTimeout;
  globalThis.setTimeout = timers.setTimeout = (action, ms, ...args) =>
    setTimer(action, ms >= 5_000 ? 3_600_000 : ms, ...args);
  syncBuiltinESMExports();
`;

const PREAMBLE = `${WITHOUT_IDLE_TIMERS}
  import { once } from "node:events";
  import { setTimeout as sleep } from "node:timers/promises";
  import { createApp, defineTask } from "etask";
  const echo = defineTask({ name: "echo", run: (input) => input });
`;

describe.each(scenarioStores)("$name", ({ open }) => {
  let server: ScenarioStore;
  let stores = 0;
  beforeAll(async () => {
    server = await open();
  });
  afterAll(() => server?.[Symbol.asyncDispose]());

  const newStore = () => `${server.url}_${stores++}`;
  const start = (text: string, store = newStore()) =>
    startProgram(`${PREAMBLE}${text}`, { ETASK_STORE: store });

  test.each([
    ["once, before the worker", 'process.once("SIGTERM", shutDown);', ""],
    ["events.once, before the worker", 'once(process, "SIGTERM").then(shutDown);', ""],
    [
      "prependOnceListener, after the worker",
      "",
      'process.prependOnceListener("SIGTERM", shutDown);',
    ],
    [
      "a listener that removes all listeners",
      'process.on("SIGTERM", () => { process.removeAllListeners("SIGTERM"); shutDown(); });',
      "",
    ],
  ])("a program finishes its own shutdown: %s", async (_how, before, after) => {
    await using program = await start(`
      const app = await createApp({ tasks: [echo] });
      const shutDown = async () => {
        await sleep(200);
        console.log(await (await echo.delay("the worker still runs")).result());
        await app.close();
      };
      ${before}
      await app.createWorker().start();
      ${after}
      console.log("up");
    `);
    await program.line(/^up/);
    program.signal("SIGTERM");
    expect(await program.ended).toBe(0);
    expect(program.lines).toEqual(["up", "the worker still runs"]);
  });

  test("a program that reloads at the first SIGHUP is not stopped by it", async () => {
    await using program = await start(`
      const app = await createApp({ tasks: [echo] });
      process.once("SIGHUP", async () => console.log(await (await echo.delay("reloaded")).result()));
      const worker = app.createWorker();
      await worker.start();
      const ran = worker.run();
      console.log("up");
      await ran;
    `);
    await program.line(/^up/);
    program.signal("SIGHUP");
    await program.line(/^reloaded/);
    program.signal("SIGTERM");
    expect(await program.ended).toBe(0);
  });

  test("a second signal ends a program whose listener has had the first", async () => {
    await using program = await start(`
      const stuck = defineTask({ name: "stuck", run: () => { console.log("up"); return sleep(60_000); } });
      const app = await createApp({ tasks: [stuck] });
      process.once("SIGINT", () => { console.log("closing"); app.close(); });
      await app.createWorker().start();
      await stuck.delay();
    `);
    await program.line(/^up/);
    program.signal("SIGINT");
    await program.line(/^closing/);
    // Signals within half a second count as one.
    await sleep(600);
    program.signal("SIGINT");
    expect(await program.ended).toBe("SIGINT");
  });

  test("a listener that sends the signal again gets the program ended", async () => {
    await using program = await start(`
      const app = await createApp({ tasks: [echo] });
      process.once("SIGTERM", () => process.kill(process.pid, "SIGTERM"));
      await app.createWorker().start();
      console.log("up");
    `);
    await program.line(/^up/);
    program.signal("SIGTERM");
    expect(await program.ended).toBe("SIGTERM");
  });

  test.each([
    ["a worker", "app.createWorker()"],
    ["a Beat", "app.createBeat()"],
  ])("a program that ends with run() of %s exits without closing its app", async (_what, make) => {
    await using program = await start(`
      import { subscribe } from "node:diagnostics_channel";
      subscribe("etask:beat:elected", () => console.log("up"));
      const app = await createApp({ tasks: [echo] });
      await ${make}.run();
    `);
    await program.line(/^up/);
    program.signal("SIGTERM");
    expect(await program.ended).toBe(0);
  });

  test("a program lives while it waits for a result, and exits once it has it", async () => {
    const store = newStore();
    await using program = await start(
      `
      await createApp({ tasks: [echo] });
      const task = await echo.delay("done");
      const result = task.result();
      setTimeout(() => console.log("waiting"), 500);
      console.log(await result);
    `,
      store,
    );
    await program.line(/^waiting/);
    const tasks = [defineTask({ name: "echo", run: (input: string) => input })];
    await using app = await createApp({ store, tasks });
    await app.createWorker().start();
    await program.line(/^done/);
    expect(await program.ended).toBe(0);
  });

  test("the view of agents that outlives a call does not keep the program alive", async () => {
    await using program = await start(`
      import { rpcTask, serveAgent } from "etask/tasks/rpc";
      const store = process.env.ETASK_STORE;
      const agent = await serveAgent({ store, name: "n1", methods: { ping: () => "pong" } });
      const ping = rpcTask({ name: "ping", method: "ping", agent: () => "n1" });
      const worker = (await createApp({ tasks: [ping] })).createWorker();
      await worker.start();
      await (await ping.delay({})).result();
      await Promise.all([worker.run({ signal: AbortSignal.abort() }), agent.stop()]);
    `);
    expect(await program.ended).toBe(0);
  });

  describe("a handler that outlasts the drain", () => {
    /** Runs a handler that ignores its signal until SIGUSR2, and stops its worker by `stop`. */
    async function deploy(stop: string) {
      const store = newStore();
      const old = await start(
        `
        const pay = defineTask({ name: "pay", limit: { running: 1 }, async run() {
          const timer = setInterval(() => {}, 1_000);
          const told = once(process, "SIGUSR2");
          console.log("begun");
          await told;
          clearInterval(timer);
        } });
        const app = await createApp({ tasks: [pay] });
        await pay.delay(undefined, { id: "p" });
        const worker = app.createWorker({ drain: 0, leaseTtl: ${LONG_LEASE_MS} });
        ${stop}
      `,
        store,
      );
      await old.line(/^begun/);
      const pay = defineTask({ name: "pay", limit: { running: 1 }, run: () => "paid" });
      const app = await createApp({ store, tasks: [pay] });
      await app.createWorker().start();
      old.signal("SIGTERM");
      return {
        old,
        app,
        [Symbol.asyncDispose]: async () => {
          await old[Symbol.asyncDispose]();
          await app.close();
        },
      };
    }

    test("keeps its permit until it ends, although the app is closed", async () => {
      await using both = await deploy(
        'await worker.run(); await app.close(); console.log("closed");',
      );
      const { old, app } = both;
      await old.line(/^closed/);
      const early = app.tasks.handle("p").result({ timeout: "1s" });
      await expect(early).rejects.toMatchObject({ code: "WAIT_TIMEOUT" });
      old.signal("SIGUSR2");
      expect(await app.tasks.handle("p").result({ timeout: HANG_MS })).toBe("paid");
      expect(await old.ended).toBe(0);
    });

    test.each([
      ["process.exit", "await worker.run(); await app.close(); process.exit(0);", 0],
      ["the signal", "await worker.start();", "SIGTERM"],
    ])("gives up its permit when %s ends the process", async (_how, stop, end) => {
      await using both = await deploy(stop);
      expect(await both.old.ended).toBe(end);
      expect(await both.app.tasks.handle("p").result({ timeout: HANG_MS })).toBe("paid");
    });
  });

  test("a program's one-time listener for unhandled rejections decides", async () => {
    await using program = await start(`
      const app = await createApp({ tasks: [echo], logger: false });
      process.once("unhandledRejection", async () => {
        await sleep(200);
        await app.close();
        console.log("closed");
      });
      await app.createWorker().start();
      Promise.reject(new Error("forgotten"));
    `);
    await program.line(/^closed/);
    expect(await program.ended).toBe(0);
  });

  test("many workers cause no warning, and leave no listener, variable or global behind", async () => {
    await using program = await start(`
      const look = () => [
        ...process.eventNames().map((name) => String(name) + " " + process.listenerCount(name)),
        ...Object.keys(process.env),
        ...Object.keys(globalThis),
      ];
      process.on("warning", (warning) => console.log(warning.message));
      console.log("up");
      const before = look();
      const app = await createApp({ tasks: [echo] });
      const stop = new AbortController();
      const workers = Array.from({ length: 11 }, () => app.createWorker());
      const runs = workers.map((worker) => worker.run({ signal: stop.signal }));
      await Promise.all(workers.map((worker) => worker.start()));
      await (await echo.delay()).result();
      stop.abort();
      await Promise.all(runs);
      // The embedded store keeps its listener for the exit, and its library has two globals.
      const isNew = (each) => !before.includes(each) && !/^(exit |__lmdb_)/.test(each);
      console.log("new:", look().filter(isNew));
    `);
    await program.line(/^new/);
    expect(await program.ended).toBe(0);
    expect(program.lines).toEqual(["up", "new: []"]);
  });
});

test("a handler with a permit that never ends does not keep a program in memory alive", async () => {
  const text = `${PREAMBLE}
    const begun = new EventTarget();
    const hang = defineTask({ name: "hang", limit: { running: 1 }, run: () => {
      begun.dispatchEvent(new Event("begun"));
      return new Promise(() => {});
    } });
    const app = await createApp({ tasks: [hang] });
    await app.createWorker({ drain: 0, leaseTtl: ${LONG_LEASE_MS} }).start();
    await Promise.all([once(begun, "begun"), hang.delay()]);
    await app.close();
    console.log("closed");
  `;
  await using program = await startProgram(text, { ETASK_STORE: "memory:" });
  await program.line(/^closed/);
  expect(await program.ended).toBe(0);
});
