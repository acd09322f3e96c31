/**
 * Three invoices at once per customer, ten calls a second to the service behind them, and a
 * customer with few tasks who does not wait for the one with many.
 *
 *   node examples/limits.ts
 */
import { setTimeout as sleep } from "node:timers/promises";
import { createApp, defineTask } from "etask";

const running = new Map<string, number>();
const most = new Map<string, number>();
const starts: number[] = [];

const invoice = defineTask({
  name: "example.invoice",
  queue: "example-limits",
  limit: [
    { key: ({ customer }: { customer: string }) => customer, running: 3 },
    { across: "example-billing", starts: "10/1s" },
  ],
  run: async ({ customer }: { customer: string }) => {
    starts.push(Date.now());
    const now = (running.get(customer) ?? 0) + 1;
    running.set(customer, now);
    most.set(customer, Math.max(most.get(customer) ?? 0, now));
    await sleep(250);
    running.set(customer, (running.get(customer) ?? 1) - 1);
  },
});

await using app = await createApp({ tasks: [invoice] });
const large = Array.from({ length: 30 }, () => ({ customer: "large" }));
const tasks = await invoice.delayMany([...large, { customer: "small" }]);
const startedAt = Date.now();
await using worker = app.createWorker({ concurrency: 50, queues: ["example-limits"] });
await worker.start();

await tasks.at(-1)?.result({ timeout: "1m" });
console.log(`The small customer got the invoice after ${seconds()}`);
await Promise.all(tasks.map((task) => task.result({ timeout: "1m" })));
console.log(`All ${tasks.length} were written after ${seconds()}`);
for (const [customer, count] of most) console.log(`${customer}: at most ${count} at once`);
const within = starts.map((from) => starts.filter((at) => at >= from && at < from + 1_000).length);
console.log(`At most ${Math.max(...within)} started in any second`);

function seconds(): string {
  return `${((Date.now() - startedAt) / 1_000).toFixed(1)} s`;
}
