/** Code that compiles with 0.8.0, and must keep compiling. It never runs. */
import "etask/env";
import {
  type AlertOptions,
  type App,
  createApp,
  type Middleware,
  type RetryDivergence,
} from "etask";

const alerts: AlertOptions = { send: ({ text }) => text, messages: true };
export const opened: Promise<App> = createApp({ alerts, replay: "strict" });

export const renamed: RetryDivergence = { requested: "pay", recorded: "charge", undosAtRisk: [] };

export async function acceptIfSafe(app: App, id: string): Promise<void> {
  const { divergence } = await app.tasks.retry(id, { acceptCode: true, dryRun: true });
  if (divergence?.undosAtRisk.length !== 0) return;
  await app.tasks.retry(id, { acceptCode: true, ifDivergence: divergence });
}

export async function pausedIds(app: App): Promise<string[]> {
  const options = { acceptCode: true, dryRun: true } as const;
  const { divergences = [] } = await app.tasks.retryMany({ name: "order" }, options);
  return divergences.map(({ id }) => id);
}

export const bySchedule: Middleware = { run: ({ schedule }, next) => next({ schedule }) };
