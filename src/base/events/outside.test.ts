import { AsyncLocalStorage, createHook } from "node:async_hooks";
import { expect, onTestFinished, test, vi } from "vitest";
import { outside } from "./outside.ts";

function storage(): AsyncLocalStorage<string> {
  const created = new AsyncLocalStorage<string>();
  onTestFinished(() => created.disable());
  return created;
}

test("outside: the action and what it starts see no context, and the caller keeps its own", async () => {
  const user = storage();
  const seen = await user.run("anna", async () => {
    const inner = await outside(async () => [user.getStore(), await later(user)]);
    return [...inner, user.getStore()];
  });
  expect(seen).toEqual([undefined, undefined, "anna"]);
});

test("outside: a context that one action enters does not reach the next", () => {
  const user = storage();
  outside(() => user.enterWith("anna"));
  expect(outside(() => user.getStore())).toBeUndefined();
});

test("outside: the context in which etask was first imported is left, too", async () => {
  const user = storage();
  vi.resetModules();
  const fresh = await user.run("anna", () => import("./outside.ts"));
  expect(fresh.outside).not.toBe(outside);
  expect(fresh.outside(() => user.getStore())).toBeUndefined();
});

test("outside: its import leaves no resource that Jest would report as open", async () => {
  const created: number[] = [];
  const destroyed = new Set<number>();
  const hook = createHook({
    init: (id, type) => type === "etask" && created.push(id),
    destroy: (id) => destroyed.add(id),
  }).enable();
  onTestFinished(() => void hook.disable());
  vi.resetModules();
  await import("./outside.ts");
  // Node calls destroy hooks before the next immediate.
  await new Promise((resolve) => setImmediate(resolve));
  expect(created.map((id) => destroyed.has(id))).toEqual([true]);
});

function later(user: AsyncLocalStorage<string>): Promise<string | undefined> {
  return new Promise((resolve) => setImmediate(() => resolve(user.getStore())));
}
