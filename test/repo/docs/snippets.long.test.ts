import { beforeAll, expect, test } from "vitest";
import { readPages } from "./pages.ts";
import { compileSnippets, snippetsOf } from "./snippets.ts";
import { SESSION_MS_MAX } from "./terminal.ts";

const MISTAKES = [
  "ctx.idempotencykey",
  "app.tasks.retry(id, { dryrun: true })",
  "handle.revoke()",
  "error.holders",
  "error.stack.length",
  "retry({ form })",
  "createApp({ task })",
  "ctx.step(name, fn, { retries?, timeout? })",
  "limit: { runing: 1 }",
];

const snippets = readPages().flatMap(snippetsOf);
let failures: { page?: string; text?: string; error: string }[];

beforeAll(async () => {
  const prose = MISTAKES.map((text) => `\`${text}\``).join(" and ");
  failures = await compileSnippets([...snippets, ...snippetsOf({ path: "mistakes", prose })]);
}, SESSION_MS_MAX);

test("docs: inline code that uses etask's objects compiles", () => {
  expect(snippets.length).toBeGreaterThan(400);
  expect(snippets.map(({ text }) => text)).toContain("error.cause.status === 402");
  expect(failures.filter(({ page }) => page !== "mistakes")).toEqual([]);
});

test("docs: a misspelt or missing member or option in inline code is found", () => {
  const found = failures.filter(({ page }) => page === "mistakes").map(({ text }) => text);
  expect([...new Set(found)]).toEqual(MISTAKES);
});
