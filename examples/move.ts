// A workflow begins in a folder, and ends on PostgreSQL. Needs `pg` and an unused schema:
// node examples/move.ts 'postgres://USER@HOST:PORT/DATABASE?schema=moved'
import { execFileSync } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createApp, defineSignal, defineTask } from "etask";

const [target] = process.argv.slice(2);
if (!target) throw new Error("Pass a postgres:// URL.");
const folder = mkdtempSync(join(tmpdir(), "etask-move-"));
const source = `embedded:${folder}`;

const paid = defineSignal<number>("paid");
const progress = new EventEmitter();
const invoiced = once(progress, "invoiced");
const order = defineTask({
  name: "order",
  async run(number: number, ctx) {
    await ctx.step("invoice", () => console.log(`invoice ${number} is sent`));
    progress.emit("invoiced");
    return `${await ctx.waitFor(paid)} EUR are paid`;
  },
});

const before = await createApp({ store: source, tasks: [order] });
await before.createWorker().start();
const { id } = await order.delay(7);
await invoiced;
await before.close();

// In your project: npx etask store copy FROM TO
execFileSync(process.execPath, ["dist/cli/main.js", "store", "copy", source, target], {
  stdio: "inherit",
});

const after = await createApp({ store: target, tasks: [order] });
await after.createWorker().start();
await after.tasks.signal(id, paid, 42);
console.log(await after.tasks.handle(id).result());
await after.close();
rmSync(folder, { recursive: true });
