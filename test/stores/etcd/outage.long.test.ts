import { describe, test } from "vitest";
import { startEtcd } from "../../support/etcd-server.ts";
import { cutOff, expectToSurvive } from "../../support/outage.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

describe.concurrent("tasks with atMostOnce survive", () => {
  test("a restart that takes longer than a lease", async () => {
    await using server = await startEtcd();
    await expectToSurvive(server.url, { begin: () => server.kill(), end: () => server.restart() });
  });

  test("a partition in which their leases expire", async () => {
    await using proxy = await TcpProxy.start({ host: "127.0.0.1", port: 0 });
    const address = `127.0.0.1:${proxy.endpoint.port}`;
    // Otherwise the driver would discover the server behind the proxy.
    await using server = await startEtcd({ flags: [`--advertise-client-urls=http://${address}`] });
    proxy.target = server.endpoint;
    await expectToSurvive(`etcd://${address}`, cutOff(proxy));
  });
});
