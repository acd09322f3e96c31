import { expect, test } from "vitest";
import type { Right } from "../../../src/base/security/rights.ts";
import { createClient } from "../../../src/client/index.ts";
import { defineTask } from "../../../src/index.ts";
import { defineFailingDeploy } from "../../support/failed-deploy.ts";
import { HELD_TIMEOUT_MS, holdTimeouts } from "../../support/held-timeout.ts";
import { failAll, serveDashboard } from "./support.ts";

test("resolve: it needs the rights retry and edit, and records the user", async () => {
  const deploy = defineFailingDeploy();
  let rights: Right[] = [];
  await using served = await serveDashboard([deploy], {
    authorize: () => ({ user: "ops", rights }),
  });
  await failAll(served.app, [await deploy.delay(false, { id: "a" })]);
  const resolve = () =>
    createClient({ url: served.url }).call("tasks.resolve", { id: "a", result: null });
  for (const only of ["retry", "edit"] as const) {
    rights = ["read", only];
    await expect(resolve()).rejects.toMatchObject({ code: "FORBIDDEN" });
  }
  rights = ["read", "retry", "edit"];
  await resolve();
  expect(await served.app.tasks.get("a")).toMatchObject({ result: null, resolved: { by: "ops" } });
});

test("retry: skipWarnings leaves out the selected tasks whose plans warn", async () => {
  const deploy = defineFailingDeploy();
  await using served = await serveDashboard([deploy]);
  const tasks = [{ id: "risky" }, { id: "safe" }];
  await failAll(
    served.app,
    await Promise.all(tasks.map((one) => deploy.delay(one.id === "risky", one))),
  );
  const acted = await createClient({ url: served.url }).act({
    action: "retry",
    tasks,
    skipWarnings: true,
  });
  expect(acted).toMatchObject({ ids: ["safe"], warned: ["risky"] });
  expect((await served.app.tasks.failed()).items).toMatchObject([{ id: "risky" }]);
});

test("retry: only force retries a task with atMostOnce that threw", async () => {
  const run = (_: null) => Promise.reject(new Error("504 Gateway Timeout"));
  const payout = defineTask({ name: "payout", atMostOnce: true, run });
  await using served = await serveDashboard([payout]);
  await failAll(served.app, [await payout.delay(null, { id: "p" })]);
  const client = createClient({ url: served.url });
  const revision = (await served.app.tasks.get("p"))?.revision;
  const skipped = { ids: [], warned: ["p"], cautioned: [{ id: "p", revision }] };
  const selected = { action: "retry", tasks: [{ id: "p" }] } as const;
  const matching = { action: "retry", filter: { tab: "failed" } } as const;
  expect(await client.act({ ...selected, skipCautions: true })).toMatchObject(skipped);
  expect(await client.act({ ...matching, skipCautions: true })).toMatchObject(skipped);
  expect(await client.act({ ...selected, skipWarnings: true })).toMatchObject({ ids: [] });
  const forced = { ...selected, force: true, skipWarnings: true };
  expect(await client.act(forced)).toMatchObject({ ids: ["p"] });
});

test("retry: skipWarnings leaves out an interrupted task with atMostOnce", async () => {
  const { clock, fire } = holdTimeouts();
  const payout = defineTask({
    name: "payout",
    atMostOnce: true,
    timeout: HELD_TIMEOUT_MS,
    run: (_: null, { signal }) =>
      new Promise((_resolve, reject) => {
        signal.addEventListener("abort", reject);
        clock.nextTurn(fire);
      }),
  });
  await using served = await serveDashboard([payout], {}, { clock });
  await failAll(served.app, [await payout.delay(null, { id: "p" })]);
  const act = { action: "retry", tasks: [{ id: "p" }], skipWarnings: true } as const;
  const acted = await createClient({ url: served.url }).act(act);
  expect(acted).toMatchObject({ ids: [], warned: ["p"] });
});
