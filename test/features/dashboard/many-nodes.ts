import type { App } from "../../../src/app/app.ts";
import { put } from "../../../src/store/part.ts";
import { acceptanceKey } from "../../../src/task/keys/call-keys.ts";
import { agentKey } from "../../../src/task/keys/keyspace.ts";
import { nodeKey } from "../../../src/task/keys/node-keys.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";

/** Writes the records of nodes in racks of 25: every 20th is working, every 111th is off. */
export async function writeNodes(app: App, count: number): Promise<void> {
  const [at, incarnation, address] = [Date.now(), "1", "127.0.0.1:1"];
  const { id } = await app.tasks.enqueue("disk.scrub", 1, { in: "1h" });
  const call = { incarnation, address, call: "", edition: "", outcomes: 0, fence: 1, begun: 1, at };
  for (let n = 1; n <= count; n += 1) {
    const name = `node-${n}`;
    const labels = { rack: `r${Math.ceil(n / 25)}`, serial: `s${n}` };
    const node = { labels, host: name, methods: ["scrub"], startedAt: at, at };
    const life = { incarnation, address, protocol: 1, version: "0.5.0", pid: 1, ttlMs: 5_000 };
    const agent = { ...node, ...life, tls: false, records: true };
    const writes = [put(nodeKey(name), encodeRecord(node))];
    if (n % 111 !== 0) writes.push(put(agentKey(name), encodeRecord(agent)));
    if (n % 20 === 0) writes.push(put(acceptanceKey(name, id), encodeRecord(call)));
    await app.store.commit([{ guards: [], writes }]);
  }
}
