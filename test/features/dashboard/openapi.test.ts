import { expect, test } from "vitest";
import { z } from "zod";
import { OPERATIONS } from "../../../src/app/operations/table.ts";
import { createClient } from "../../../src/client/index.ts";
import { openApiDocument } from "../../../src/dashboard/openapi.ts";
import { serveAgent } from "../../../src/kinds/rpc/index.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { serveDashboard } from "./support.ts";

const { paths, components } = Object(openApiDocument());
const routeOf = (name: string) => paths[`/${name}`].post;
const answerOf = (name: string) => routeOf(name).responses[200].content["application/json"].schema;

/** Stricter than the document: it also refuses fields that the document does not have. */
function validatorOf(name: string) {
  const text = JSON.stringify({ ...answerOf(name), $defs: components.schemas })
    .replaceAll("#/components/schemas/", "#/$defs/")
    .replaceAll('"properties":', '"additionalProperties":false,"properties":');
  return z.fromJSONSchema(JSON.parse(text));
}

test("openapi: the real answer of every operation matches its schema", async () => {
  const go = defineSignal<number>("go");
  const flow = defineTask({
    name: "flow",
    limit: { unfinished: 1 },
    run: async (_: unknown, ctx) => {
      await ctx.step("first", () => ctx.log("started"));
      await ctx.answer(go, await ctx.waitFor(go));
      throw new Error("broken", { cause: new Error("disk") });
    },
  });
  await using api = await serveDashboard([flow]);
  const client = createClient({ url: api.url });
  const untried = new Set(Object.keys(OPERATIONS));
  const check = async (noun: string, verbs: string, input: object = {}) => {
    for (const name of verbs.split(" ").map((verb) => `${noun}.${verb}`)) {
      const { error } = validatorOf(name).safeParse(await client.call(name, input));
      expect.soft(error && z.prettifyError(error), name).toBeUndefined();
      untried.delete(name);
    }
  };
  const { id, revision } = await flow.delay(1);
  const worker = api.app.createWorker();
  await worker.start();
  await check("tasks", "ask", { id, signal: "go", value: 1 });
  await check("tasks", "wait get why tree log actions", { id });
  await check("workers", "list lost");
  await check("findings", "list");
  await check("findings", "dismiss", { id: "none" });
  await worker.stop();
  await check("tasks", "enqueue", { name: "flow", id: "b" });
  await check("tasks", "enqueueMany", { name: "flow", items: [{ in: "1h" }, {}] });
  await check("tasks", "list failed stats");
  await check("tasks", "changes", { after: revision });
  await check("tasks", "retry", { id, dryRun: true });
  await check("tasks", "retryMany", { filter: {}, dryRun: true });
  await check("tasks", "resolve", { id, result: 1 });
  await check("tasks", "signal", { id: "b", signal: "go", value: 1 });
  await check("tasks", "edit", { id: "b", priority: 1 });
  await check("tasks", "why cancel retry remove", { id: "b" });
  await check("queues", "set", { queue: "default", concurrency: 2, retry: { attempts: 2 } });
  await check("queues", "pause get drain resume", { queue: "default" });
  await check("types", "pause", { name: "flow", reason: "broken" });
  await check("types", "list");
  await check("types", "resume", { name: "flow" });
  await check("schedules", "create", { name: "s", task: "flow", cron: "@daily" });
  for (const noun of ["queues", "limits", "schedules"]) await check(noun, "list");
  await check("schedules", "edit", { name: "s", cron: "@hourly" });
  await check("schedules", "trigger preview pause get resume remove", { name: "s" });
  await check("limits", "set", { name: "flow", unfinished: 2 });
  await check("limits", "pause get resume", { name: "flow" });
  await check("tasks", "editMany", { filter: { name: "flow" }, change: { priority: 2 } });
  await check("tasks", "cancelMany removeMany", { filter: { name: "flow" } });
  await check("tasks", "erase", { tag: "a", confirm: "a" });
  await check("queues", "purge", { queue: "default", confirm: "default" });
  await check("limits", "remove", { name: "flow" });
  {
    await using _agent = await serveAgent({
      store: api.app.store,
      leaseTtl: LONG_LEASE_MS,
      name: "n",
      methods: { ping: () => 1 },
    });
    await check("agents", "drain get resume", { name: "n" });
    await check("agents", "nodes");
  }
  await check("agents", "get forget", { name: "n" });
  expect([...untried]).toEqual([]);
});

test("openapi: revisions have 64 bits", () => {
  const int64 = { type: "integer", format: "int64" };
  const { schema } = routeOf("tasks.cancel").requestBody.content["application/json"];
  expect(schema.properties.ifRevision).toMatchObject(int64);
  expect(answerOf("tasks.enqueue").properties.revision).toEqual(int64);
  expect(components.schemas.ChangePage.properties.after).toEqual(int64);
});

test("openapi: a route names every right that it needs", () => {
  expect(routeOf("tasks.ask").description).toBe('Needs the rights "edit" and "payloads".');
  expect(routeOf("schedules.create").security).toEqual([{ token: ["schedules", "enqueue"] }]);
  expect(routeOf("tasks.retryMany").description).toBe(
    'Needs the right "retry". Also needs "payloads" for filter.node, filter.agent. ' +
      'Also needs "edit" for ' +
      "change.input, change.queue, change.priority, change.in, change.at.",
  );
  expect(routeOf("tasks.enqueue").description).toContain('"configure"');
});
