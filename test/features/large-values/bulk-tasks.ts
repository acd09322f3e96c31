/** The tasks of `bulk-program.ts` and `bulk-setup-program.ts`. */
import { defineTask } from "../../../src/index.ts";
import { STAND_IN } from "./inflating-store.ts";

export const OPTIONS = { payloadBytesMax: "8MiB", logger: false, beat: false } as const;

export const fails = defineTask({
  name: "fails",
  run: (_: string): void => {
    throw new Error("Not now.");
  },
});

export const hangs = defineTask({
  name: "hangs",
  queue: "held",
  limit: { running: 1_000 },
  run: (_: string) => new Promise<void>(() => {}),
});

export const reports = defineTask({ name: "reports", queue: "reports", run: () => STAND_IN });

export const flow = defineTask({
  name: "flow",
  queue: "flows",
  retention: "1s",
  async run(count: number, ctx) {
    const start = (_: unknown, index: number) =>
      ctx.run(fails, STAND_IN, { as: `child-${index}`, queue: "unserved" });
    await Promise.all(Array.from({ length: count }, start));
  },
});
