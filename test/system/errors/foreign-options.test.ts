import { expect, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { within } from "../../features/cli/within.ts";

test("errors: an option of another queue is answered with ours", async () => {
  const task = defineTask({ name: "t", run: () => {} });
  await using app = await createApp({ store: "memory:", tasks: [task] });
  await expect(task.delay(undefined, { delay: 5 } as never)).rejects.toThrow('write in: "5s".');
  await expect(task.delay(undefined, { id: 1 } as never)).rejects.toThrow("Convert the number");
  expect(() => app.createWorker({ limiter: {} } as never)).toThrow("Give the task limit");
  expect(() => app.createWorker({ delay: 5 } as never)).toThrow(/known options: [\w, ]+\.$/);
  expect((await within("enqueue", "t", "--data", "{}")).stderr).toContain("Use --input.");
});
