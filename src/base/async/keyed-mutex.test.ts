import { expect, test } from "vitest";
import { KeyedMutex } from "./keyed-mutex.ts";

test("keyed mutex: acts of one key run one after the other, those of other keys in parallel", async () => {
  const mutex = new KeyedMutex();
  const seen: string[] = [];
  const gates = new Map<string, () => void>();
  const act = (name: string) => () =>
    new Promise<void>((resolve) => {
      seen.push(name);
      gates.set(name, resolve);
    });
  const first = mutex.pass("a", act("a1"));
  const second = mutex.pass("a", act("a2"));
  const other = mutex.pass("b", act("b1"));
  await Promise.resolve();
  expect(seen).toEqual(["a1", "b1"]);
  gates.get("a1")?.();
  await first;
  expect(seen).toEqual(["a1", "b1", "a2"]);
  gates.get("a2")?.();
  gates.get("b1")?.();
  await Promise.all([second, other]);
});

test("keyed mutex: an act that fails passes the lock to the next one", async () => {
  const mutex = new KeyedMutex();
  const failing = mutex.pass("a", () => Promise.reject(new Error("no")));
  const next = mutex.pass("a", () => Promise.resolve("yes"));
  await expect(failing).rejects.toThrow("no");
  expect(await next).toBe("yes");
});
