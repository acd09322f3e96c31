import { createApp } from "../../../src/app/app.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { createMemoryStorage } from "../../../src/store/memory/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { HOUR_MS } from "../../../src/task/keys/stat-keys.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { failAll, type Served, serveDashboard } from "./support.ts";

const mail = defineTask({
  name: "mail",
  run: (message: string) => {
    throw new Error(message);
  },
});

/** The id and the error of each task, and how many hours ago it was created and has failed. */
const FAILURES = [
  ["old", "full", 20, 20],
  ["night-1", "full", 5, 5],
  ["night-2", "full", 11, 4],
  ["slow", "full", 3, 1.5],
  ["late", "late", 0.9, 0.9],
] as const;

/** Serves a dashboard with the failures of a day. */
export async function serveFailures(): Promise<Served> {
  const storage = createMemoryStorage();
  const appOf = (hours: number) => {
    const clock = createWrongClock(systemClock, -hours * HOUR_MS);
    return createApp({ store: storage.open(), tasks: [mail], logger: false, clock });
  };
  for (const [id, message, created, failed] of FAILURES) {
    {
      await using app = await appOf(created);
      await app.tasks.enqueue("mail", message, { id });
    }
    await using app = await appOf(failed);
    await failAll(app, [await app.tasks.enqueue("mail", message, { id })]);
  }
  return serveDashboard([mail], {}, { store: storage.open() });
}
