import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeSandbox } from "./command.ts";

test("the command leaves deprecation warnings and the environment as the user set them", async () => {
  await using sandbox = await makeSandbox();
  const module = `
    process.emitWarning("old code", "DeprecationWarning");
    console.log("verbosity:", process.env.GRPC_VERBOSITY);
    await new Promise(setImmediate);
    process.exit(0);
  `;
  await writeFile(join(sandbox.directory, "app.mjs"), module);
  const load = (NODE_OPTIONS: string) =>
    sandbox.etaskWith({ env: { NODE_OPTIONS } }, "worker", "--app", "app.mjs");
  const [plain, quiet] = await Promise.all([load(""), load("--no-deprecation")]);
  expect(plain.stderr).toContain("DeprecationWarning: old code");
  expect(plain.stdout).toBe(`verbosity: ${process.env.GRPC_VERBOSITY}`);
  expect(quiet).toMatchObject({ code: 0, stderr: "" });
});
