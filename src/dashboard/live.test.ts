import { expect, test } from "vitest";
import { createVirtualClock } from "../testing/index.ts";
import { followViews } from "./followed-views.ts";
import { type LiveSource, shortLived, streamLifetimeMs } from "./live.ts";
import type { ViewAnswer } from "./view-cache.ts";

test.each([true, false])("streams end within 30 s, for a new authorization (%s)", async (isCut) => {
  const clock = createVirtualClock(0);
  const ms = streamLifetimeMs(isCut);
  const read = async () => ({ text: `${clock.now()}` }) as ViewAnswer;
  const views: LiveSource = (signal) => followViews(["tasks"], read, { clock, signal, ms });
  const endless: LiveSource = (signal) =>
    followViews(["tasks"], read, { clock, signal, ms: Number.POSITIVE_INFINITY });
  for (const source of [views, shortLived(endless, clock, ms)]) {
    const start = clock.now();
    const drain = async () => {
      let lastAt = start;
      for await (const _event of source(new AbortController().signal)) lastAt = clock.now();
      return lastAt - start;
    };
    const lastedMs = await clock.until(drain(), "10m");
    expect(lastedMs).toBeGreaterThan(0);
    expect(lastedMs).toBeLessThan(30_000);
  }
});
