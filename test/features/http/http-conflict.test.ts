import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { httpTask } from "../../../src/kinds/http/index.ts";
import { createAttempt, failureOf, run } from "../../support/attempt.ts";
import { HANG_MS } from "../../support/hang.ts";
import { HttpServer, json } from "./http-server.ts";

const IN_USE = { error: { code: "idempotency_key_in_use" } };

test.each([
  ["the first answer says no more", "POST", 1, "taken", {}, true],
  ["the task has asked before", "POST", 2, "taken", {}, false],
  ["the task has asked before", "PATCH", 2, "taken", {}, false],
  ["a GET was asked, which works on nothing", "GET", 2, "taken", {}, true],
  ["the server says when to ask again", "POST", 1, "taken", { "retry-after": "3" }, false],
  ["the server speaks of the key", "POST", 1, IN_USE, {}, false],
] as const)("http: when %s, a 409 to %s at attempt %i is final: %6$s", async (...row) => {
  const [, method, attempt, body, headers, final] = row;
  await using server = await HttpServer.open((_request, response) => {
    json(response, body, 409, headers);
  });
  const task = httpTask({ name: "charge", url: server.url(), method });
  const error = await failureOf(run(task, 1, createAttempt({ attempt })));
  expect(error).toMatchObject({ code: "HTTP_STATUS", status: 409, final });
  expect(error.retryAfterMs).toBe("retry-after" in headers ? 3_000 : undefined);
});

test("http: a 409 is retried even if its Retry-After is unreadable", async () => {
  await using server = await HttpServer.open((_request, response) => {
    json(response, "taken", 409, { "retry-after": "-1" });
  });
  const task = httpTask({ name: "charge", url: server.url(), method: "POST" });
  expect(await failureOf(run(task, 1))).toMatchObject({ status: 409, final: false });
});

test("http: work that outlives its request is asked for until its answer is there", async () => {
  // A server as the Idempotency-Key draft describes it, whose work ends at the third question.
  const asked: string[] = [];
  await using server = await HttpServer.open(({ headers }, response) => {
    asked.push(String(headers["idempotency-key"]));
    if (asked.length === 1) return;
    if (asked.length < 4) json(response, "The first request is being processed.", 409);
    else json(response, { charged: true });
  });
  const charge = httpTask({
    name: "card.charge",
    url: server.url(),
    responseTimeout: "100ms",
    retry: { attempts: 5, backoff: "constant", delay: "10ms" },
  });
  await using app = await createApp({ store: "memory:", tasks: [charge] });
  await using worker = app.createWorker();
  await worker.start();
  const handle = await charge.delay({ cents: 5 });
  expect(await handle.result({ timeout: HANG_MS })).toEqual({ charged: true });
  expect(asked).toEqual([handle.id, handle.id, handle.id, handle.id]);
});
