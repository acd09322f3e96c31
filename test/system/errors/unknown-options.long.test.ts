/** No method ignores an option. The compiler lists the methods, so a new one needs a row here. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import * as agents from "../../../src/ai/index.ts";
import * as bullmq from "../../../src/bullmq/index.ts";
import * as canvas from "../../../src/canvas/index.ts";
import * as client from "../../../src/client/index.ts";
import * as codec from "../../../src/codec/index.ts";
import * as dashboard from "../../../src/dashboard/index.ts";
import * as etask from "../../../src/index.ts";
import * as command from "../../../src/kinds/command/index.ts";
import * as http from "../../../src/kinds/http/index.ts";
import * as rpc from "../../../src/kinds/rpc/index.ts";
import * as metrics from "../../../src/metrics/index.ts";
import * as otel from "../../../src/otel/index.ts";
import * as probe from "../../../src/probe/index.ts";
import * as embedded from "../../../src/store/embedded/index.ts";
import * as etcd from "../../../src/store/etcd/index.ts";
import * as postgres from "../../../src/store/postgres/index.ts";
import * as testing from "../../../src/testing/index.ts";
import { KEY_A } from "../../features/encryption/keys.ts";
import { publicMethods } from "./public-methods.ts";

const EXPORTS = {
  ...{ ...etask, ...canvas, ...client, ...codec, ...dashboard, ...metrics, ...otel, ...probe },
  ...{ ...embedded, ...etcd, ...postgres, ...command, ...http, ...rpc, ...testing, ...agents },
};

const BAD = { unheardOf: true };
/** Stands for the test's app among the arguments. */
const APP = Symbol("app");
const ID = "waiting";
const run = () => {};
const job = etask.defineTask({ name: "job", run: (input: unknown) => input });
const go = etask.defineSignal("go");
const hourly = { task: "job", every: "1h" } as const;
const secret = "s".repeat(32);
const directory = `${tmpdir()}/etask-unknown-options-${process.pid}`;
const store = testing.openMemoryStore();
const server = createServer((_request, response) => response.writeHead(400).end("{}"));
await once(server.listen(0, "127.0.0.1"), "listening");
const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
const url = `http://${address}/`;
afterAll(async () => {
  server.close();
  await store.close();
});

/** Methods, separated by spaces, and arguments that are valid except for `BAD`. */
type Row = readonly [methods: string, ...args: unknown[]];

/** By the class or interface that declares the methods. */
const ROWS: Readonly<Record<string, readonly Row[]>> = {
  exports: [
    ["createApp", { store, ...BAD }],
    ["createClient createMemoryStorage openMemoryStore otel postgresStore", BAD],
    ["encrypt", { keys: [KEY_A], ...BAD }],
    ["testApp", { tasks: [job], ...BAD }],
    ["defineTask", { name: "a", run, ...BAD }],
    ["declareTask", { name: "a", ...BAD }],
    ["defineSchedule", { name: "a", ...hourly, ...BAD }],
    ["defineSignal defineStream", "go", BAD],
    ["defineEvent", "a", run, BAD],
    ["batched", { name: "a", ...BAD }, { size: 2 }, run],
    ["batched", { name: "a" }, { size: 2, ...BAD }, run],
    ["collected", { name: "a", ...BAD }, { key: String, wait: "1s" }, run],
    ["collected", { name: "a" }, { key: String, wait: "1s", ...BAD }, run],
    ["each taskTool", job, BAD],
    ["browserTool", { inputSchema: {} }, BAD],
    ["runAgent", {}, {}, BAD],
    ["commandTask", { name: "a", command: "true", ...BAD }],
    ["commandTask", { name: "a", command: "true" }, BAD],
    ["httpTask", { name: "a", url, ...BAD }],
    ["httpTask", { name: "a", url }, BAD],
    ["webhookTask", { name: "a", endpoint: () => undefined, ...BAD }],
    ["grpcTask rpcTask serveAgent", { name: "a", ...BAD }],
    ["method", { run, ...BAD }],
    ["createDashboard createMetrics createProbe createTaskFeed serveProbe", APP, BAD],
    ["createChatHandler", APP, BAD],
    ["requestCancel followTask followTasks", url, "token", BAD],
    ["followStream", url, "token", "a", BAD],
    ["openStore", "memory:", BAD],
    ["openEmbeddedStore", { directory, ...BAD }],
    ["openEtcdStore", { endpoints: [address], ...BAD }],
    ["responseError", new Response(), BAD],
    ["runHandler", job, 1, BAD],
    ["verifySignature", secret, "header", "body", BAD],
  ],
  AppPromise: [["close", BAD]],
  App: [
    ["close createBeat createWorker erase", BAD],
    ["addTasks", [], BAD],
  ],
  Tasks: [
    ["cancelMany failed list removeMany replay retryMany watch", BAD],
    ["cancel edit followLog get handle log remove resolve retry take tree why", ID, BAD],
    ["streams", ID, BAD],
    ["stream", ID, "a", BAD],
    ["ask signal", ID, go, 1, BAD],
    ["cancelMany editMany removeMany replay", { name: "job" }, BAD],
    ["editMany", BAD, { priority: 1 }],
    ["editMany", { name: "job" }, { priority: 1 }, BAD],
    ["retryMany", { change: BAD }],
    ["enqueue", "job", 1, BAD],
    ["enqueue", "job", 1, {}, BAD],
    ["enqueueMany", "job", [BAD]],
    ["enqueueMany", "job", [{ input: 1 }], BAD],
    ["enqueueMany", "job", [{ input: 1 }], {}, BAD],
  ],
  TaskOperations: [
    ["changes stats", BAD],
    ["actions wait", ID, BAD],
  ],
  Broker: [
    ["list", BAD],
    ["dequeue remove update", ID, BAD],
    ["enqueue", "job", 1, BAD],
  ],
  Backend: [
    ["list watch", BAD],
    ["get remove", ID, BAD],
    ["update", { id: ID, fence: 1 }, BAD],
  ],
  Queues: [
    ["list", BAD],
    ["drain get pause purge resume set", "other", BAD],
  ],
  Types: [
    ["pause resume", "job", BAD],
    ["list", BAD],
  ],
  Limits: [
    ["list", BAD],
    ["get pause remove resume set", "job", BAD],
  ],
  Schedules: [
    ["list", BAD],
    ["edit get pause remove resume trigger", "hourly", BAD],
    ["edit", "hourly", { every: "2h" }, BAD],
    ["create upsert", "new", { ...hourly, ...BAD }],
    ["create upsert", "new", hourly, BAD],
    ["preview", { every: "1h", ...BAD }],
    ["preview", "hourly", 1, BAD],
  ],
  Callbacks: [["complete", "token", 1, BAD]],
  Findings: [
    ["list", BAD],
    ["dismiss", ID, BAD],
  ],
  Workers: [["list lost", BAD]],
  Agents: [
    ["list nodes", BAD],
    ["drain forget get resume", "node", BAD],
  ],
  "declareTask()": [
    ["derive", BAD],
    ["implement", { run, ...BAD }],
  ],
  "collected()": [["implement", { run, ...BAD }]],
  "collected().implement()": [
    ["delay", 1, BAD],
    ["derive", BAD],
  ],
  BaseTask: [
    ["delay delayMany", [1], BAD],
    ["delay delayMany", [1], {}, BAD],
    ["delayMany", [1], () => BAD],
    ["signalOrStart", 1, go, 1, { id: ID, ...BAD }],
    ["signalOrStart", 1, go, 1, { id: ID }, BAD],
    ["delayMany", new Set([1]), BAD],
    ["derive", { name: "derived", ...BAD }],
    ["handle", ID, BAD],
  ],
  TaskHandle: [
    ["cancel log result retry settle state watch", BAD],
    ["ask signal", go, 1, BAD],
    ["edit setPriority", 1, BAD],
    ["stream", "a", BAD],
    ["reschedule", { in: "1s", ...BAD }],
    ["reschedule", { at: new Date(), ...BAD }],
    ["reschedule", "now", BAD],
  ],
  TaskEvent: [
    ["send", 1, BAD],
    ["send", 1, {}, BAD],
  ],
  EventCalls: [
    ["start", job, 1, BAD],
    ["start", job, 1, {}, BAD],
    ["signal", job, "a", go, 1, BAD],
    ["cancel", job, "a", BAD],
  ],
  TakenTask: [
    ["release", BAD],
    ["fail succeed", 1, BAD],
    ["progress", 1, "detail", BAD],
  ],
  TaskContext: [
    ["setCost", 1, BAD],
    ["stream", "a", BAD],
  ],
  StepContext: [["setCost", 1, BAD]],
  StreamWriter: [["pipe", new ReadableStream(), BAD]],
  TaskSteps: [
    ["step", "a", run, BAD],
    ["step", "a", run, { retry: BAD }],
    ["map run", job, [1], BAD],
    ["all race", [1], BAD],
    ["transaction", "a", run, run, BAD],
    ["sleep", "a", 1, BAD],
    ["waitFor", go, { timeout: 1, ...BAD }],
    ["answer", go, 1, BAD],
    ["callback", "a", BAD],
  ],
  Worker: [["run runUntilEmpty start stop", BAD]],
  Beat: [["run start stop", BAD]],
  Agent: [["run stop", BAD]],
  AgentCall: [["endsAgent", BAD]],
  TaskFeed: [["token", ID, BAD]],
  // The same function as `approve` of a feed.
  "createChatHandler()": [["approve", ID, BAD]],
  DurableChatTransport: [["follow", { id: "a" }, BAD]],
  DashboardClient: [
    ["follow", "overview", {}, BAD],
    ["followAll", [], BAD],
    ["stream", ID, "a", BAD],
  ],
  TestApp: [
    ["restart", BAD],
    ["run", job, 1, BAD],
  ],
};

/** What has no row, and why. `Name.*` stands for all methods of a type. */
const WITHOUT_ROW = {
  "takes only values, or nothing": `
    AgentCall.log AgentCall.progress Metrics.text
    ProbeServer.stop Random.* StepResults.failures StepResults.toArray TaskContext.advance
    TaskContext.log TaskContext.progress TaskHandle.toJSON TaskSteps.now TaskSteps.since
    TestApp.close TestApp.enqueued TestApp.skip TestApp.steps TestApp.until VirtualClock.*
    Callback.result chain createSeededRandom createVirtualClock group isEtaskError retryAt snooze
    DurableChatTransport.stop StreamWriter.write StepFailedError.cause.toString toolCallKey
    messageWriter MessageWriter.write isDirective`,
  "is called by a web framework": `
    Dashboard.fetch Dashboard.node Probe.fetch Probe.node TaskFeed.fetch TaskFeed.node
    ChatHandler.fetch createChatHandler().node`,
  "is called by the AI SDK": `
    DurableChatTransport.sendMessages DurableChatTransport.reconnectToStream`,
  "sends its arguments to the server": `
    DashboardClient.act DashboardClient.call DashboardClient.get`,
  "is a callback": `
    BaseTask.mapError BaseTask.methods BaseTask.run ClaimOptions.* IdleOptions.* ManyOptions.*
    BaseTask.onFailed LimitOptions.cost ReplayCheckOptions.* RpcTask.run
    Codec.* Middleware.* PurgeOptions.* RetryOptions.* TaskExtension.* Telemetry.* UndoOptions.*
    UndoIfUnsureOptions.* UniqueOptions.* action again base handleOf next options work
    BaseTask.tags KeyedOptions.tags encrypt().* db db.* use
    RegisteredTask.* TaskOptions.onFailed tasks.onFailed
    extension.* implementation.* options.onFailed`,
  "is the contract between etask and its drivers": `
    EmbeddedStore.* Enqueuer.* EtcdStore.* MemoryStorage.* PendingDeposit.* Store.* StoreInbox.*
    StoreRequests.* StoreUpkeep.*`,
};

type Use = (subject: unknown) => Promise<void>;

async function inHandler(use: Use): Promise<void> {
  const flow = etask.defineTask({ name: "flow", run: (_input: number, ctx) => use(ctx) });
  await using app = await testing.testApp({ tasks: [flow, job] });
  await app.run(flow, 1);
}

async function agentOf(app: etask.App, use: Use): Promise<rpc.Agent> {
  const methods = { remote: (_input: unknown, call: rpc.AgentCall) => use(call) };
  const agent = await rpc.serveAgent({
    store: app.store,
    name: "a",
    address: "127.0.0.1:0",
    methods,
  });
  onTestFinished(() => agent.stop());
  return agent;
}

const remote = rpc.rpcTask({ name: "remote", agent: "a", method: "remote" });

const declaredDigest = () =>
  etask.collected(etask.declareTask<number>({ name: "digest" }), { key: String, wait: "1s" });

/** Calls `use` with an object of the type. Any other type is the app's member of that name. */
const SUBJECTS: Readonly<Record<string, (use: Use, app: etask.App) => Promise<void>>> = {
  exports: (use) => use(EXPORTS),
  App: (use, app) => use(app),
  AppPromise: (use) => use(etask.createApp({ store: "memory:" })),
  TaskOperations: (use, app) => use(app.tasks),
  BaseTask: (use) => use(job),
  "declareTask()": (use) => use(etask.declareTask({ name: "declared" })),
  "collected()": (use) => use(declaredDigest()),
  async "collected().implement()"(use, app) {
    const digest = declaredDigest().implement({ run });
    await app.addTasks([digest]);
    await use(digest);
  },
  TaskHandle: (use) => use(job.handle(ID)),
  TaskEvent: (use) => use(etask.defineEvent("a", run)),
  async EventCalls(use) {
    const used: Promise<void>[] = [];
    await Promise.all([etask.defineEvent("a", (_, to) => used.push(use(to))).send(), ...used]);
  },
  TakenTask: async (use, app) => use(await app.tasks.take(ID)),
  TaskSteps: inHandler,
  TaskContext: inHandler,
  StepContext: (use) => inHandler((ctx) => Object(ctx).step("a", use)),
  StreamWriter: (use) => inHandler((ctx) => use(Object(ctx).stream("a"))),
  Worker: (use, app) => use(app.createWorker()),
  Beat: (use, app) => use(app.createBeat()),
  Agent: async (use, app) => use(await agentOf(app, use)),
  async AgentCall(use, app) {
    await agentOf(app, use);
    await app.createWorker().start();
    await (await remote.delay()).result();
  },
  TaskFeed: (use, app) => use(dashboard.createTaskFeed(app, { secret })),
  "createChatHandler()"(use, app) {
    const [history, start] = [async () => [], async () => {}];
    return use(dashboard.createChatHandler(app, { secret, authorize: () => "a", history, start }));
  },
  DurableChatTransport: (use) => use(new client.DurableChatTransport({ api: url })),
  DashboardClient: (use) => use(client.createClient({ url })),
  async TestApp(use) {
    await using app = await testing.testApp({ tasks: [job] });
    await use(app);
  },
};

const CASES = Object.entries(ROWS).flatMap(([type, rows]) =>
  rows.flatMap(([methods, ...args]) =>
    methods.split(" ").map((method) => {
      const name = type === "exports" ? method : `${type}.${method}`;
      return { name, type, method, args };
    }),
  ),
);

test.each(CASES)("$name refuses an unknown option (case %#)", async ({ type, method, args }) => {
  const app = await etask.createApp({ store: "memory:", tasks: [job, remote], logger: false });
  onTestFinished(() => app.close());
  await job.delay(1, { id: ID });
  await app.schedules.create("hourly", hourly);
  const use: Use = async (subject) => {
    const result = await Object(subject)[method](...args.map((arg) => (arg === APP ? app : arg)));
    await result?.[Symbol.asyncIterator]?.().next();
  };
  const called = SUBJECTS[type]?.(use, app) ?? use(Reflect.get(app, type.toLowerCase()));
  await expect(called).rejects.toThrow(method === "race" ? "takes one argument" : "unheardOf");
});

test("every public method has a row, and every row a public method", () => {
  const methods = publicMethods();
  const rows = CASES.map(({ name }) => name);
  const listed = new Set([...rows, ...Object.values(WITHOUT_ROW).join(" ").split(/\s+/)]);
  const isListed = (name: string) => listed.has(name) || listed.has(name.replace(/\..*/, ".*"));
  expect([...methods.keys()].filter((name) => !isListed(name))).toEqual([]);
  expect(rows.filter((name) => !methods.has(name))).toEqual([]);
  const plain = WITHOUT_ROW["takes only values, or nothing"].split(/\s+/);
  expect(plain.filter((name) => methods.get(name)?.includes("options"))).toEqual([]);
});

test("etask/bullmq warns of an unknown option that BullMQ ignores, and refuses any other", async () => {
  await using app = await etask.createApp({ store: "memory:", logger: false });
  const queue = new bullmq.Queue("a", { app });
  const added = await queue.add("a", 1);
  const bad = Object(BAD);
  const every = { every: 1_000 };
  const work = (options: object) => new bullmq.Worker("a", async () => {}, { app, ...options });
  const calls = [
    ...["limiter", "settings", "removeOnFail"].map((name) => () => work({ [name]: bad })),
    ...["backoff", "deduplication", "removeOnComplete"].map(
      (name) => () => queue.add("a", 1, { [name]: bad }),
    ),
    () => queue.upsertJobScheduler("a", { ...every, ...bad }),
    () => queue.upsertJobScheduler("a", every, bad),
    () => queue.obliterate(bad),
    () => queue.promoteJobs(bad),
    () => queue.remove("a", bad),
    () => queue.retryJobs(bad),
    () => added.changePriority(bad),
    () => added.remove(bad),
    () => added.retry("failed", bad),
  ];
  for (const call of calls) await expect(async () => call()).rejects.toThrow("unheardOf");

  using warnings = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  const ignoring: ((options: object) => unknown)[] = [
    (options) => new bullmq.Queue("a", { app, ...options }).close(),
    (options) => new bullmq.Queue("a", { app, defaultJobOptions: options }).close(),
    (options) => new bullmq.QueueEvents("a", { app, ...options }).close(),
    (options) => work(options).close(),
    (options) => queue.add("a", 1, options),
    (options) => queue.addBulk([{ name: "a", data: 1, opts: options }]),
    (options) => queue.upsertJobScheduler("a", every, { opts: options }),
  ];
  for (const [index, call] of ignoring.entries()) {
    await call({ [`unheardOf${index}`]: 1 });
    expect(warnings.mock.lastCall?.[0]).toContain(`unheardOf${index}`);
  }
});
