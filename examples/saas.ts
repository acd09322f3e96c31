/**
 * Billing for several tenants. A payment's event cancels the dunning, renews the subscription and
 * calls the tenant's webhook. Notifications become one mail, which waits while its type is paused.
 *
 *   node examples/saas.ts
 */
import { randomBytes, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { collected, createApp, defineEvent, defineSignal, defineTask } from "etask";
import { type WebhookEndpoint, webhookTask } from "etask/tasks/http";
import { Webhook } from "standardwebhooks";

interface Invoice {
  readonly id: string;
  readonly tenant: string;
}

interface Note {
  readonly tenant: string;
  readonly text: string;
}

const queue = "example-saas";
const payment = defineSignal<Invoice>("payment");
// Stands in for your table of endpoints.
const endpoints = new Map<string, WebhookEndpoint>();

const dunning = defineTask({
  name: "example.dunning",
  queue,
  tags: ({ id, tenant }: Invoice) => [`tenant:${tenant}`, `invoice:${id}`],
  async run({ id }: Invoice, ctx) {
    await ctx.sleep("grace", "3d");
    await ctx.step("remind", () => console.log(`Please pay ${id}`));
  },
});

const subscription = defineTask({
  name: "example.subscription",
  queue,
  tags: (tenant: string) => [`tenant:${tenant}`],
  async run(_tenant: string, ctx) {
    return (await ctx.waitFor(payment, { timeout: "30d" })) ? "renewed" : "lapsed";
  },
});

const deliver = webhookTask({
  name: "example.webhook",
  queue,
  endpoint: (tenant) => endpoints.get(tenant),
  // Only for this example's server. With it, a tenant's URL could reach your own machine.
  allowPrivate: ["127.0.0.1"],
});

const notify = collected(
  { name: "example.notify", queue },
  { key: ({ tenant }: Note) => tenant, wait: "200ms" },
  (notes) => {
    console.log(`mail to ${notes[0]?.tenant}: ${notes.map((note) => note.text).join(" ")}`);
    return notes.length;
  },
);

const paid = defineEvent("invoice.paid", ({ id, tenant }: Invoice, to) => {
  to.cancel(dunning, `invoice:${id}`);
  to.signal(subscription, `tenant:${tenant}`, payment, { id, tenant });
  to.start(deliver, { endpoint: tenant, type: "invoice.paid", data: { invoice: id } });
  to.start(notify, { tenant, text: "Thanks for your payment." });
});

// Acme's own server, which accepts only what is signed with its secret.
const secret = `whsec_${randomBytes(32).toString("base64")}`;
const verified = Promise.withResolvers<unknown>();
await using server = createServer(async (request, response) => {
  try {
    const headers = request.headers as Record<string, string>;
    verified.resolve(new Webhook(secret).verify(await text(request), headers));
    response.writeHead(204).end();
  } catch {
    response.writeHead(400).end();
  }
});
await once(server.listen(0, "127.0.0.1"), "listening");
const { port } = server.address() as AddressInfo;
endpoints.set("acme", { url: `http://127.0.0.1:${port}/webhooks`, secret });

await using app = await createApp({
  tasks: [dunning, subscription, deliver, notify],
  logger: false,
});
await app.createWorker({ queues: [queue] }).start();

const invoice = { id: randomUUID(), tenant: "acme" };
const plan = await subscription.delay("acme");
const acme = await dunning.delay(invoice);
const globex = await dunning.delay({ id: randomUUID(), tenant: "globex" });

await app.types.pause(notify.name, { reason: "the mail server is down" });
await notify.delay({ tenant: "acme", text: "Your invoice is ready." });

// The payment provider reports the payment twice. Its id makes the second send do nothing.
const report = { id: randomUUID(), invoice };
console.log(await paid.send(report.invoice, { id: report.id }));
await paid.send(report.invoice, { id: report.id });

// The other types go on during the pause.
console.log(`acme's subscription is ${await plan.result({ timeout: "1m" })}`);
console.log(`acme's server has verified ${JSON.stringify(await verified.promise)}`);
const mail = await notify.delay({ tenant: "acme", text: "Ben has joined your team." });
console.log("the mail server is back");
await app.types.resume(notify.name);
const notes = await mail.result({ timeout: "1m" });

await acme.result({ timeout: "1m" }).catch(() => {}); // It rejects once the cancel has ended it.
const { state } = await acme.state();
const other = (await globex.state()).state === "cancelled" ? "too" : "goes on";
console.log(`${notes} notes in one mail; acme's dunning is ${state}, globex's ${other}`);
await globex.cancel();
