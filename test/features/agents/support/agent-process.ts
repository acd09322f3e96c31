/** The program of an agent process: tells its parent what happens, and stops when told to. */
import { channel } from "node:diagnostics_channel";
import { aborted } from "../../../../src/base/async/aborted.ts";
import { type AgentCall, serveAgent } from "../../../../src/kinds/rpc/index.ts";
import { LONG_LEASE_MS } from "../../../support/leases.ts";

const [store = "", name = "", options = "{}"] = process.argv.slice(2);
const tell = (event: string, facts: object = {}) => process.send?.({ event, ...facts });
for (const event of ["registered", "lease-lost", "replaced", "stopped"]) {
  channel(`etask:agent:${event}`).subscribe((facts) => tell(event, facts as object));
}

const agent = await serveAgent({
  store,
  name,
  leaseTtl: LONG_LEASE_MS,
  methods: {
    /** Goes on until it is told to stop, or for good when it is deaf. */
    hold: async (input: { deaf?: boolean } | undefined, call: AgentCall) => {
      tell("called", { task: call.task, attempt: call.attempt });
      call.progress(10);
      await (input?.deaf ? new Promise(() => {}) : aborted(call.signal));
      tell("aborted", { task: call.task, reason: call.signal.reason.reason });
      throw call.signal.reason;
    },
    /** Ends when its parent says so. */
    wait: async (_input: unknown, call: AgentCall) => {
      tell("called", { task: call.task, attempt: call.attempt });
      await new Promise<void>((resolve) => process.once("message", () => resolve()));
      return { pid: process.pid };
    },
    /** Blocks its process, as `execSync` does. */
    block: (_input: unknown, call: AgentCall) => {
      tell("called", { task: call.task, attempt: call.attempt });
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 45_000);
    },
    whoami: () => ({ pid: process.pid }),
    /** Ends the agent, or says so. */
    reboot: async ({ how, within }: { how: string; within?: string }, call: AgentCall) => {
      tell("called", { task: call.task, attempt: call.attempt });
      await call.endsAgent(within === undefined ? {} : { within: within as "1s" });
      tell("rebooting");
      if (how === "killed") process.kill(process.pid, "SIGKILL");
      if (how === "stopped") process.kill(process.pid, "SIGTERM");
      if (how === "broken") throw new Error("Shutdown is inhibited.");
      return "upgraded";
    },
  },
  ...JSON.parse(options),
});
await agent.run();
process.disconnect?.();
