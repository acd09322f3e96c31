/**
 * A workflow with two loops. etask numbers the names that they repeat: `mail.send#2`, `poll#3`.
 *
 *   node examples/loop.ts
 */
import { createApp, defineTask } from "etask";

const send = defineTask({ name: "mail.send", run: (user: string) => `sent to ${user}` });

let polls = 0;
const isReportReady = () => {
  polls += 1;
  return polls === 3;
};

const campaign = defineTask({
  name: "campaign",
  async run(_input: undefined, ctx) {
    // The list comes from a step, so that every replay loops over the same one.
    const users = await ctx.step("list", () => ["anna", "ben", "cleo"]);
    for (const user of users) await ctx.run(send, user);
    while (!(await ctx.step("poll", isReportReady))) await ctx.sleep("pause", "100ms");
    return users.length;
  },
});

await using app = await createApp({ tasks: [send, campaign] });
await app.createWorker().start();

const task = await campaign.delay(undefined);
console.log(`${await task.result({ timeout: "1m" })} mails, ready after ${polls} polls`);
