/** The feed reads the end of a removed task from the history, unless its tenant was erased. */
import { expect, test } from "vitest";
import { defineStream, defineTask } from "../../../src/index.ts";
import { scenarioStores } from "../../system/scenario/stores.ts";
import { serveFeed } from "./served-feed.ts";

const answer = defineStream<string>("answer");
const task = defineTask({
  name: "answer",
  run: async (_: undefined, ctx) => {
    await ctx.stream(answer).write("private");
    return "private";
  },
});

test.each(scenarioStores)("feed: the history shows no erased task, on $name", async ({ open }) => {
  await using fixture = await open();
  await using fed = await serveFeed({ store: fixture.url, tasks: [task] });
  const { app, feed, url } = fed;
  await app.createWorker().start();
  const run = async (id: string, tag: string) =>
    (await app.tasks.enqueue("answer", undefined, { id, tags: [tag] })).result();
  const poll = async (id: string, query: string) => {
    const token = feed.token(
      { id, tag: id === "other" ? "globex" : "acme" },
      { result: true, streams: [answer] },
    );
    const headers = { authorization: `Bearer ${token}.seen=1&poll=1${query}` };
    const text = await (await fetch(url, { headers })).text();
    return /private|404/.exec(text)?.[0];
  };
  await Promise.all([run("erased", "acme"), run("removed", "acme"), run("other", "globex")]);
  await Promise.all([app.tasks.remove("removed"), app.tasks.remove("other")]);
  await app.erase({ tag: "globex", dryRun: true });
  expect(await app.erase({ tag: "acme" })).toMatchObject({ complete: true });
  await run("later", "acme");
  await app.tasks.remove("later");
  const ids = ["erased", "removed", "other", "later"];
  const both = (id: string) => Promise.all([poll(id, ""), poll(id, "&stream=answer")]);
  expect((await Promise.all(ids.map(both))).map(String)).toEqual([
    ...["404,404", "404,404"],
    ...["private,private", "private,private"],
  ]);
});
