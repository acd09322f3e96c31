import { tmpdir } from "node:os";
import { expect, test } from "vitest";
import { requireIntendedStore } from "./intended-store.ts";

test("intended store: in production, a folder that exists opens only if it is named", () => {
  const store = `embedded:${tmpdir()}`;
  const open = (isFallback: boolean, NODE_ENV: string) => () =>
    requireIntendedStore({ store, isFallback }, { NODE_ENV });
  expect(open(true, "production")).toThrow(`set ETASK_STORE=${store}`);
  expect(open(false, "production")).not.toThrow();
  expect(open(true, "development")).not.toThrow();
});
