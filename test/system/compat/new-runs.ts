/** The ways in which a test of a mixed fleet begins a new run while old steps are open. */
import { RERUN_PREFIX } from "../../../chaos/actors/reruns/workflows.ts";
import type { Fleet, Release } from "./mixed-fleet.ts";

/** The id of the workflow. */
export const ID = `${RERUN_PREFIX}1`;
/** Its first input. */
export const FIRST = { n: 1, edition: 1 };
/** Another one. */
export const SECOND = { n: 1, edition: 2 };

const RETRIES = {
  retry: {},
  from: { from: "quote" },
  input: { input: SECOND },
  delay: { in: "3s" },
  limit: {},
};

/** A way to begin a new run. */
export type Way = keyof typeof RETRIES | "signal" | "again";
/** All of them. */
export const WAYS = [...Object.keys(RETRIES), "signal", "again"] as readonly Way[];

/** Runs the workflow until it has ended with open steps, or until it has returned `again`. */
export async function endFirstRun({ world, callers }: Fleet, way: Way, by: Release): Promise<void> {
  const { app, cart, item, loop, limited, payroll } = callers[by];
  if (way === "signal") await world.drive(cart.signalOrStart(FIRST, item, 1, { id: ID }));
  else {
    const task = way === "again" ? loop : way === "limit" ? limited : payroll;
    await world.drive(task.delay(FIRST, { id: ID }));
  }
  if (way === "again") {
    const input = async () => (await app.tasks.get(ID))?.input as typeof FIRST;
    return world.until(async () => (await input()).edition === 2);
  }
  if (way !== "signal") {
    await world.clock.advance(500);
    await world.drive(app.tasks.cancel(ID));
  }
  await world.drive(app.tasks.handle(ID).settle());
}

/** Requests the new run. Resolves to `accepted`, or to the code of the refusal. */
export function requestRun({ world, callers }: Fleet, way: Way, by: Release): Promise<string> {
  const { app, cart, item } = callers[by];
  if (way === "again") return Promise.resolve("accepted");
  const call =
    way === "signal"
      ? cart.signalOrStart(SECOND, item, 2, { id: ID })
      : app.tasks.retry(ID, { ...RETRIES[way], force: true });
  return world.drive<unknown>(call).then(
    () => "accepted",
    (error) => error.code ?? Promise.reject(error),
  );
}
