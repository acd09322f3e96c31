/** A subclass of `RpcTask` behaves like an `rpcTask`. */
import { expect, test } from "vitest";
import { z } from "zod";
import type { TaskContext } from "../../../src/index.ts";
import { type AgentCall, type RpcCallOptions, RpcTask } from "../../../src/kinds/rpc/index.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFleet } from "./support/fleet.ts";

const WAIT = { timeout: HANG_MS } as const;

interface Disk {
  readonly node: string;
  readonly device: string;
}

class Format extends RpcTask<Disk, string> {
  readonly name = "disk.format";
  override readonly input = z.object({
    node: z.string(),
    device: z.string().transform((device) => `/dev/${device}`),
  });
  override readonly priority = 8;
  override readonly atMostOnce = true;
  override readonly whileDrained = true;

  constructor(more: Partial<RpcCallOptions<Disk, string>> = {}) {
    super({ agent: ({ node }) => node, method: "format", ...more });
  }
}

const sdb = { node: "node-1", device: "sdb" };

function format({ device }: Disk, call: AgentCall): string {
  call.log(`formatting ${device}`);
  return `${device} is empty`;
}

test("RpcTask: a task belongs to its node from the enqueue, waits for it, and calls it", async () => {
  const task = new Format();
  await using fleet = await openFleet([task]);
  const delayed = await task.delay(sdb, { in: "1h" });
  expect(await delayed.state()).toMatchObject({ node: "node-1", priority: 8 });

  const handle = await task.delay(sdb);
  for await (const { waitsForNode } of handle.watch()) if (waitsForNode) break;
  await fleet.agent({ methods: { format } });
  expect(await handle.result(WAIT)).toBe("/dev/sdb is empty");
  expect((await handle.log()).lines).toMatchObject([{ text: "formatting /dev/sdb" }]);
});

test("RpcTask: the options of the call apply", async () => {
  const task = new Format({ ifAbsent: "fail", output: z.string().max(3) });
  await using fleet = await openFleet([task]);
  const codeOfCall = async () => {
    const handle = await task.delay(sdb);
    await handle.settle(WAIT);
    return (await handle.state()).error?.code;
  };
  expect(await codeOfCall()).toBe("AGENT_ABSENT");
  await fleet.agent({ methods: { format } });
  await expect.poll(codeOfCall, WAIT).toBe("INVALID_INPUT");
});

test("RpcTask: the constructor refuses a bad option, and one that is a field", () => {
  expect(() => new Format({ method: "no method" })).toThrow(/^method /);
  expect(() => new Format({ queue: "disks" } as never)).toThrow(/queue/);
});

test("RpcTask: an override of run is refused, since it would go on without the call", () => {
  class Marking extends RpcTask<Disk, string> {
    readonly name = "disk.format";

    override async run(disk: Disk, ctx: TaskContext) {
      await super.run(disk, ctx);
      return "formatted";
    }
  }
  const create = () => new Marking({ agent: "node-1", method: "format" });
  expect(create).toThrow(/^Marking overrides run.*beforeCall.*workflow/);
});

test("RpcTask: an option of the call is refused as a member", async () => {
  const task = Object.assign(new Format(), { beforeCall() {} });
  await using _fleet = await openFleet([task]);
  await expect(task.delay(sdb)).rejects.toThrow("super({ beforeCall: … })");
  const parsed = Object.assign(new Format(), { output: z.string() });
  await expect(parsed.run(sdb, {} as TaskContext)).rejects.toThrow("a member output");
});
