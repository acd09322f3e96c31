import { expect, test } from "vitest";
import { OnDemand } from "./on-demand.ts";

const notFound = (message: string) =>
  Object.assign(new Error(message), { code: "ERR_MODULE_NOT_FOUND" });

test("a file that a deploy has removed asks for a restart, and is looked for again", async () => {
  const cause = notFound("Cannot find module '/app/node_modules/etask/dist/parts/A.js'");
  let isThere = false;
  const module = new OnDemand(() => (isThere ? Promise.resolve(1) : Promise.reject(cause)));
  await expect(module.load()).rejects.toMatchObject({
    code: "PACKAGE_REPLACED",
    message: expect.stringContaining("Restart the process"),
    cause,
  });
  isThere = true;
  expect(await module.load()).toBe(1);
});

test.each([notFound("Cannot find package 'croner'"), new SyntaxError("Unexpected token")])(
  "another failure is passed on: %s",
  async (error) => {
    await expect(new OnDemand(() => Promise.reject(error)).load()).rejects.toBe(error);
  },
);
