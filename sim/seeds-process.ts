/** Runs some seeds in a separate process and sends the results. */

import { runSeeds, type SeedsTask } from "./seeds.ts";

process.once("message", async (task: SeedsTask) => {
  // Waits in killed simulated processes never end, and would keep this process alive.
  process.send?.(await runSeeds(task), () => process.exit());
});
