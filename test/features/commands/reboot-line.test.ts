/** What the line `reboot` on descriptor 3 asks of the agent. */
import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { ControlChannel } from "../../../src/kinds/command/control-channel.ts";
import type { AgentCall } from "../../../src/kinds/rpc/index.ts";

/** Resolves to the options with which the line calls `endsAgent`. */
async function optionsOf(line: string): Promise<unknown[]> {
  const given: unknown[] = [];
  const call = { endsAgent: async (options: unknown) => void given.push(options) };
  const socket = new PassThrough();
  const channel = new ControlChannel(call as AgentCall, socket, () => {});
  socket.pause().emit("data", Buffer.from(`${line}\n`));
  await channel.finish();
  return given;
}

test.each([
  ["reboot", {}],
  ["reboot 15m", { within: "15m" }],
  ["reboot interrupt", { interrupt: true }],
  ["reboot 15m  interrupt ", { within: "15m", interrupt: true }],
])("%s", async (line, options) => {
  expect(await optionsOf(line)).toEqual([options]);
});

test("a time without a unit is refused, also before interrupt", async () => {
  await expect(optionsOf("reboot 900 interrupt")).rejects.toThrow(/900 interrupt.*needs a unit/);
});
