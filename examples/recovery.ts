/**
 * A payment goes through, but its answer is lost. The plan shows that a retry would charge again,
 * so the step is resolved with the charge that the bank has on record.
 *
 *   node examples/recovery.ts
 */
import { createApp, defineTask } from "etask";

const charges: string[] = [];

function charge(): string {
  charges.push("ch_81");
  throw new Error("the bank did not answer");
}

const order = defineTask({
  name: "order.place",
  async run(_input: undefined, ctx) {
    await ctx.step("reserve", () => "shelf 4");
    const paid = await ctx.step("charge", charge, { retry: { attempts: 1 } });
    return ctx.step("ship", () => `shipped with ${paid}`);
  },
});

await using app = await createApp({ tasks: [order] });
await using worker = app.createWorker();
await worker.start();

const task = await order.delay(undefined);
await task.settle({ timeout: "1m" });

const { reruns, keeps } = await task.retry({ dryRun: true });
console.log(`a retry would run ${reruns} again, and keep ${keeps}`);

await app.tasks.resolve(task.id, { step: "charge", result: charges[0], by: "on-call" });
console.log(`${await task.result({ timeout: "1m" })}; charges: ${charges.length}`);
