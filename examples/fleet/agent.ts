/**
 * `node --import tsx examples/fleet/agent.ts NAME [HOST:PORT]`: runs on each node. On a real
 * node systemd starts it, and restarts it whenever it has ended.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { DEFAULT_STORE } from "etask";
import { type AgentCall, serveAgent } from "etask/tasks/rpc";

const BLOCKS = 40;
const BLOCK_MS = 75;

const [name = "node-1", address = "127.0.0.1:0"] = process.argv.slice(2);
const say = (text: string) => console.log(`${name} ${text}`);

interface Disk {
  readonly device: string;
}

/** Processes all blocks of a disk; can be stopped between two. */
async function goOver(verb: string, { device }: Disk, call: AgentCall): Promise<string> {
  say(`starts to ${verb} ${device}`);
  try {
    for (let block = 1; block <= BLOCKS; block += 1) {
      await sleep(BLOCK_MS, undefined, { signal: call.signal });
      call.progress((100 * block) / BLOCKS, { block });
    }
  } catch (error) {
    say(`aborts the ${verb} of ${device}: ${call.signal.reason.reason}`);
    throw error;
  }
  call.log(`${BLOCKS} blocks are done`);
  return `${device} is done`;
}

const agent = await serveAgent({
  store: process.env.ETASK_STORE ?? DEFAULT_STORE,
  name,
  address,
  labels: { cluster: process.env.CLUSTER ?? "cluster-1" },
  callsMax: 1, // one call at a time
  // The example's nodes share one machine, which may be busy with other work.
  idle: { cpu: 1, memoryFree: 0, diskWait: 1, eventLoopDelay: "1m" },
  methods: {
    "disk.format": (disk: Disk, call) => goOver("format", disk, call),
    "disk.scrub": (disk: Disk, call) => goOver("scrub", disk, call),
    "disk.check": ({ device }: Disk) => `${device} is well`,
    "node.upgrade": async ({ version }: { version: string }, call) => {
      await call.endsAgent({ within: "5m" });
      say(`upgrades to ${version}`);
      process.kill(process.pid, "SIGTERM"); // systemctl restart agent
      return version;
    },
    "node.reboot": async (_input, call) => {
      await call.endsAgent({ within: "15m" });
      say("reboots");
      process.kill(process.pid, "SIGKILL"); // systemctl reboot
    },
  },
});
say(`serves at ${agent.address}`);
await agent.run();
