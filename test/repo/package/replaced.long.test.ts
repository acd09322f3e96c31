/** Processes whose release folder a deploy removes or replaces while they run. */
import { execFile } from "node:child_process";
import { cp, mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { ROOT } from "../../../scripts/setup.mjs";
import { HANG_MS } from "../../support/hang.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";

const PRELUDE = `
  import { subscribe } from "node:diagnostics_channel";
  import { once } from "node:events";
  import { rmSync, writeFileSync } from "node:fs";
  import { createServer } from "node:http";
  import { createApp, defineTask } from "etask";
  import { createProbe, serveProbe } from "etask/probe";
  const [release, store] = process.argv.slice(2);
  const remove = () => rmSync(release, { recursive: true });
  const codeOf = (run) => run.then(() => "ended", (error) => error.code);
  const finish = (report) => process.stdout.write(JSON.stringify(report), () => process.exit(0));
  const revoke = async ({ store }, start) => {
    const { entries } = await store.range({ start: start + "/", end: start + "0" });
    await store.revoke(entries[0].lease);
  };
  setInterval(() => {}, 1_000);`;

/** Runs a program from a release folder of its own, and returns what it passes to `finish`. */
async function runInRelease(program: string, files: Record<string, string> = {}): Promise<unknown> {
  const folder = await mkdtemp(join(tmpdir(), "etask-replaced-"));
  const release = join(folder, "release");
  try {
    await mkdir(release);
    const filter = (path: string) => !/\.(map|d\.c?ts)$/.test(path) || /package-folder/.test(path);
    await cp(join(ROOT, "dist"), join(release, "dist"), { recursive: true, filter });
    await cp(join(ROOT, "package.json"), join(release, "package.json"));
    await symlink(join(ROOT, "node_modules"), join(release, "node_modules"));
    for (const [name, text] of Object.entries({ ...files, "main.js": PRELUDE + program })) {
      await writeFile(join(release, name), text);
    }
    // With preserved links, the libraries are gone with the release, too.
    const args = ["--preserve-symlinks", "main.js", release, `embedded:${join(folder, "store")}`];
    const options = { cwd: release, timeout: HANG_MS };
    return JSON.parse((await promisify(execFile)(process.execPath, args, options)).stdout);
  } finally {
    await rm(folder, { recursive: true });
  }
}

test("a worker goes on: its alerts, its Beat, and its first HTTP task", async () => {
  const report = await runInRelease(`
    import { httpTask } from "etask/tasks/http";
    const server = createServer((request, response) => {
      response.end("{}");
      server.emit(request.url);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const origin = "http://127.0.0.1:" + server.address().port;
    const call = httpTask({ name: "call", url: origin + "/task" });
    const beat = { leaseTtl: ${LONG_LEASE_MS} };
    const alerts = { webhook: origin + "/alert" };
    const app = await createApp({ store, tasks: [call], alerts, beat, logger: false });
    const failures = [];
    for (const name of ["etask:loop:failed", "etask:alert:failed"]) {
      subscribe(name, ({ error, reason }) => failures.push(reason ?? String(error)));
    }
    await app.createWorker().start();
    remove();
    const alerted = once(server, "/alert");
    await app.tasks.enqueue("other", 1, { queue: "unserved" });
    const { state } = await (await call.delay(undefined, { in: "10ms" })).settle();
    await alerted;
    finish({ state, failures });`);
  expect(report).toEqual({ state: "succeeded", failures: [] });
});

test.each([
  ["removed", "remove()"],
  ["replaced", `writeFileSync("package.json", '{ "name": "etask", "version": "99.0.0" }')`],
])("a worker that loses its lease in a %s release ends, and is not live", async (_how, deploy) => {
  const report = await runInRelease(`
    const tasks = [defineTask({ name: "job", run() {} })];
    const app = await createApp({ store, tasks, logger: false });
    const [served, own] = [await serveProbe(app, { port: 0 }), createProbe(app)];
    const livez = async () => {
      const url = served.url + "/livez";
      return [(await fetch(url)).status, (await own.fetch(new Request(url))).status];
    };
    const worker = app.createWorker();
    await worker.start();
    const ended = codeOf(worker.run());
    ${deploy};
    const before = await livez();
    await revoke(app, "worker");
    finish({ before, code: await ended, after: await livez() });`);
  expect(report).toEqual({ before: [200, 200], code: "PACKAGE_REPLACED", after: [503, 503] });
});

test("a worker that can start no runner ends, and gives the task back", async () => {
  const task = `
    import { defineTask } from "etask";
    export const job = defineTask({ name: "job", isolate: "thread", run() {} });`;
  const program = `
    import { job } from "./task.js";
    const app = await createApp({ store, tasks: [job], logger: false });
    const worker = app.createWorker({ isolation: { attemptsMax: 1 } });
    await worker.start();
    const ended = codeOf(worker.run());
    remove();
    await (await job.delay()).result();
    const { id } = await job.delay();
    const code = await ended;
    const { state, error } = await app.tasks.get(id);
    finish({ code, state, error });`;
  const report = await runInRelease(program, { "task.js": task });
  expect(report).toEqual({ code: "PACKAGE_REPLACED", state: "pending" });
});

test.each([
  ["its working directory", 'command: ["pwd"]', ""],
  ["its working directory, whose path Node has cached", 'command: ["pwd"]', "process.cwd();"],
  ["its program", 'command: [release + "/script"], cwd: "/"', 'process.chdir("/");'],
])("a worker that has lost %s leaves a command to another", async (_what, options, before) => {
  const program = `
    import { commandTask } from "etask/tasks/command";
    import { chmodSync } from "node:fs";
    chmodSync("script", 0o755);
    const job = commandTask({ name: "job", atMostOnce: true, ${options} });
    const wrapped = job.derive({ name: "wrapped", run: (run, input, ctx) => run(input, ctx) });
    const app = await createApp({ store, tasks: [job, wrapped], logger: false });
    await app.createWorker().start();
    const works = defineTask({ name: "job", run: (_, ctx) => ctx.attempt });
    const healthy = await createApp({ store, tasks: [works], logger: false, beat: false });
    process.chdir(release);
    ${before}
    remove();
    const { error: final } = await (await wrapped.delay()).settle();
    const handle = await job.delay();
    let view;
    do view = await app.tasks.get(handle.id);
    while (view.state !== "scheduled" && view.state !== "failed" && (await turn()));
    await healthy.createWorker().start();
    const attempt = await handle.result().catch((error) => error.code);
    finish({ final: final.code, waitsFor: view.waitsFor, attempt });`;
  const turn = "const turn = () => new Promise((done) => setTimeout(done, 10, true));";
  expect(await runInRelease(turn + program, { script: "#!/bin/sh\n" })).toEqual({
    final: "COMMAND_NOT_FOUND",
    waitsFor: "a worker that can start it",
    attempt: 1,
  });
});

test("an agent serves its first call, and ends when it cannot register again", async () => {
  const report = await runInRelease(`
    import { openStore } from "etask";
    import { rpcTask, serveAgent } from "etask/tasks/rpc";
    const ping = rpcTask({ name: "ping", agent: "node", method: "ping" });
    const app = await createApp({ store, tasks: [ping], logger: false });
    await app.createWorker().start();
    const methods = { ping: () => "pong" };
    const own = await openStore(store);
    const started = once(process, "worker");
    const agent = await serveAgent({ store: own, name: "node", methods, leaseTtl: "15s" });
    const [leaseThread] = await started;
    const ended = codeOf(agent.run());
    remove();
    const result = await (await ping.delay()).result();
    // An agent that registers before its lease thread has ended needs no new one, so delay it.
    const [get, exited] = [own.get.bind(own), once(leaseThread, "exit")];
    own.get = (...args) => exited.then(() => get(...args));
    await revoke(app, "agent");
    finish({ result, code: await ended });`);
  expect(report).toEqual({ result: "pong", code: "PACKAGE_REPLACED" });
});

test("a Beat that starts after the removal ends", async () => {
  const report = await runInRelease(`
    const app = await createApp({ store, logger: false });
    remove();
    finish(await codeOf(app.createBeat().run()));`);
  expect(report).toBe("PACKAGE_REPLACED");
});
