import { expect, test } from "vitest";
import { ROOT_PASSWORD, startEtcd } from "../../support/etcd-server.ts";
import { openPage, serveDashboard, startBrowser } from "./support.ts";

test("the page names a store that hangs, without its password, and recovers with it", async () => {
  await using etcd = await startEtcd({ auth: true });
  await using served = await serveDashboard([], {}, { store: etcd.url });
  await using browser = await startBrowser();
  await using watched = await openPage(browser, served.url);
  const { page } = watched;
  await page.getByText("No worker is running").waitFor();
  etcd.pause();
  try {
    const alert = page.getByRole("alert");
    await alert.getByText(/^The store at .* is unavailable/).waitFor();
    await page.reload();
    await alert.getByText(`${etcd.endpoint.host}:${etcd.endpoint.port}`).waitFor();
    await page.getByText("Store unavailable").waitFor();
    expect(await page.content()).not.toContain(ROOT_PASSWORD);
  } finally {
    etcd.resume();
  }
  await page.getByText("Live", { exact: true }).waitFor();
});
