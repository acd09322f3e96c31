import { expect, test } from "vitest";
import type { TaskView } from "../index.ts";
import { applyCustomRedact } from "./custom-redact.ts";

test("redact: no error shows its fields, however it is nested", () => {
  const inner = { name: "Error", message: "refused", fields: { token: "secret" } };
  const error = { ...inner, cause: inner, errors: [inner, { ...inner, errors: [inner] }] };
  const task = { id: "a", error, attempts: [{ error }] } as unknown as TaskView;
  const visible = applyCustomRedact(task, (given) => given);
  expect(visible.error?.errors).toHaveLength(2);
  expect(JSON.stringify(visible)).not.toContain("secret");
});
