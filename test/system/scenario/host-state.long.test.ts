/** etask leaves its host process as it found it. Each use gets a process, so none hides another. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { HttpServer, json } from "../../features/http/http-server.ts";
import { ROOT, runIn } from "../../repo/package/installed.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { openFolder } from "../../support/program.ts";

/** What stays according to "What etask does to your process" in docs/edge-cases/operating.md. */
const DOCUMENTED = /^globalThis\.(Symbol\(etask\.|__lmdb_)|^process\.on\(exit\)$/;

const { exports: EXPORTS } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
const ENTRIES = Object.keys(EXPORTS)
  .filter((path) => !path.endsWith(".json"))
  .map((path) => `etask${path.slice(1)}`);

const compiled = (path: string) => JSON.stringify(compiledProgram(new URL(path, import.meta.url)));
const HOST_STATE = compiled("./host-state.ts");
const TASKS = compiled("./host-state-tasks.ts");

const PREAMBLE = `
  const { createApp, defineTask } = await import("etask");
  const echo = defineTask({ name: "echo", run: (input) => input });
  async function run(task, options = {}, use = () => {}) {
    const app = await createApp({ store: "memory:", tasks: [...new Set([task, echo])], ...options });
    await app.createWorker().start();
    await (await task.delay(1)).result();
    await use(app);
    await app.close();
  }
`;

const FEATURES: Readonly<Record<string, string>> = {
  "the embedded store": "await run(echo, { store: embedded });",
  "workflows, streams and limits": `
    await run(defineTask({ name: "flow", limit: { running: 1 }, async run(_, ctx) {
      await ctx.step("write", () => ctx.stream("text").write("a"));
      await ctx.sleep("pause", 1);
      await ctx.map(echo, [1, 2]);
    } }));`,
  schedules: `
    await run(echo, {}, (app) => app.schedules.create("nightly", { task: echo, cron: "0 3 * * *" }));`,
  alerts: "await run(echo, { alerts: { webhook: url } });",
  "isolation in a thread": `await run((await import(${TASKS})).inThread);`,
  "isolation in a process": `await run((await import(${TASKS})).inProcess);`,
  "HTTP tasks": `
    const { httpTask } = await import("etask/tasks/http");
    await run(httpTask({ name: "call", url }));`,
  "command tasks": `
    const { commandTask } = await import("etask/tasks/command");
    await run(commandTask({ name: "true", command: () => ({ program: "true" }) }));`,
  agents: `
    const { rpcTask, serveAgent } = await import("etask/tasks/rpc");
    const methods = { ping: () => 1 };
    const agent = await serveAgent({ store: embedded, name: "a", address: "127.0.0.1:0", methods });
    await run(rpcTask({ name: "ping", agent: "a", method: "ping" }), { store: embedded });
    await agent.stop();`,
  canvases: `
    const { chain } = await import("etask/canvas");
    await run(echo, {}, async () => (await chain(echo, echo).delay(1)).result());`,
  encryption: `
    const { encrypt } = await import("etask/codec");
    await run(echo, { codec: encrypt({ keys: [crypto.getRandomValues(new Uint8Array(32))] }) });`,
  OpenTelemetry: 'await run(echo, { telemetry: (await import("etask/otel")).otel() });',
  "metrics and probes": `
    const { createMetrics } = await import("etask/metrics");
    const { serveProbe } = await import("etask/probe");
    await run(echo, {}, async (app) => {
      await createMetrics(app).text();
      await (await serveProbe(app, { port: 0 })).stop();
    });`,
  "the dashboard": `
    const { createDashboard } = await import("etask/dashboard");
    await run(echo, {}, async (app) => {
      const dashboard = createDashboard(app, { authorize: () => ["read"] });
      const answer = await dashboard.fetch(new Request(new URL("/api/overview", url)));
      if (!answer.ok) throw new Error(await answer.text());
    });`,
  runAgent: `
    const { runAgent } = await import("etask/ai");
    const { modelOf } = await import(${compiled("../../features/ai/mock-model.ts")});
    const call = { model: modelOf("Hi"), prompt: "Greet" };
    await run(defineTask({ name: "chat", run: (_, ctx) => runAgent(ctx, call) }));`,
  "testApp and runHandler": `
    const { runHandler, testApp } = await import("etask/testing");
    const t = await testApp({ tasks: [echo] });
    await t.run(echo, 1, { in: "3d" });
    await t.close();
    await runHandler(echo, 1);`,
};

describe("the process is unchanged", () => {
  /** Runs `code`, and then an upload by the application's own `fetch`. */
  async function changesBy(code: string): Promise<string[]> {
    await using server = await HttpServer.open((_request, response) => json(response, "stored"));
    await using folder = await openFolder();
    // What a library that the application has chosen does to the process is not etask's doing.
    const own = /etask\/ai/.test(code) ? 'await import("ai");' : "";
    const program = `
      import { changesBy } from ${HOST_STATE};
      const url = ${JSON.stringify(server.url("/"))};
      const embedded = ${JSON.stringify(`embedded:${folder.path}`)};
      ${own}
      const changes = await changesBy(async () => { ${code} });
      await fetch(url, { method: "PUT", body: "123", headers: { "Content-Length": "3" } }).then(
        (answer) => answer.text(),
        (error) => changes.push(error.message),
      );
      console.log(JSON.stringify(changes));
    `;
    const ended = await runIn(
      ROOT,
      process.execPath,
      ["--input-type=module", "-e", program],
      100_000,
    );
    expect(ended.code, ended.stderr).toBe(0);
    return JSON.parse(ended.stdout).filter((name: string) => !DOCUMENTED.test(name));
  }

  test.each(ENTRIES)("by an import of %s", async (entry) => {
    expect(await changesBy(`await import("${entry}");`)).toEqual([]);
  });

  test.each(Object.entries(FEATURES))("by %s", async (_name, code) => {
    expect(await changesBy(PREAMBLE + code)).toEqual([]);
  });

  test.each([
    ["etcd", startEtcd],
    ["PostgreSQL", startPostgres],
  ])("by %s", async (_name, start) => {
    await using server = await start();
    const code = `await run(echo, { store: ${JSON.stringify(server.url)} });`;
    expect(await changesBy(PREAMBLE + code)).toEqual([]);
  });

  test("but not by a foreign dispatcher, a listener or a setting", async () => {
    const changes = await changesBy(`
      const undici = await import("undici");
      undici.setGlobalDispatcher(new undici.Agent());
      process.on("SIGUSR2", () => {});
      Error.stackTraceLimit = 50;
    `);
    expect(changes).toContain("globalThis.Symbol(undici.globalDispatcher.1)");
    expect(changes).toContain("process.on(SIGUSR2)");
    expect(changes).toContain("Error.stackTraceLimit");
  });
});
