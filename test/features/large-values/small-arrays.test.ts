import { execFile } from "node:child_process";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { ROOT } from "../../../scripts/setup.mjs";

const LIBRARY = JSON.stringify(pathToFileURL(join(ROOT, "dist/index.js")));

/** The pairs need about 90 MiB, so the heap has no room for a copy. */
const PROGRAM = `
  import { createApp, defineTask } from ${LIBRARY};
  const run = () => Array.from({ length: 1_200_000 }, (_, index) => [index + 0.5, 48.25]);
  const outline = defineTask({ name: "outline", run });
  const app = await createApp({ store: "memory:", tasks: [outline], logger: false });
  await app.createWorker().start();
  console.log((await (await outline.delay()).settle()).error.code);
  await app.close();
`;

test("large: a result of a million small arrays fails its task, not its worker", async () => {
  const args = ["--max-old-space-size=150", "--input-type=module", "-e", PROGRAM];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  expect(stdout).toBe("PAYLOAD_TOO_LARGE\n");
});
