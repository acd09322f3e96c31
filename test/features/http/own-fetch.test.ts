import { expect, test } from "vitest";
import { startProgram } from "../../support/program.ts";
import { HttpServer, json } from "./http-server.ts";

test("alerts and HTTP tasks leave the application's own fetch alone", async () => {
  await using server = await HttpServer.open((_request, response) => json(response, "stored"));
  await using program = await startProgram(`
    import { createApp } from "etask";
    import { httpTask } from "etask/tasks/http";
    const url = ${JSON.stringify(server.url("/"))};
    const tasks = [httpTask({ name: "call", url })];
    const app = await createApp({ store: "memory:", tasks, alerts: { webhook: url } });
    await app.createWorker().start();
    const answer = await fetch(url, { method: "PUT", body: "123", headers: { "Content-Length": "3" } });
    console.log(await answer.json());
    await app.close();
  `);
  expect(await program.ended, program.text).toBe(0);
  expect(program.lines).toEqual(["stored"]);
});
