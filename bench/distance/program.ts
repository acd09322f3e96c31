/** `program.ts MODULE` hosts workers or a producer of `clients/MODULE.ts`; see `protocol.ts`. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Member } from "../cluster/protocol.ts";
import type { Job } from "../peers/contender.ts";
import { randomJobOf } from "../peers/producing.ts";
import type { Request } from "../peers/protocol.ts";
import { serve } from "../peers/serving.ts";
import { monotonicMs } from "../relayed/link.ts";
import type { Client, Commands, Producer, Span } from "./protocol.ts";

const client = (await import(`./clients/${process.argv[2]}.ts`)) as Client;
const members: Member[] = [];
const runs: Span[] = [];
let producer: Producer | undefined;

async function run({ lastsMs }: Job): Promise<void> {
  const from = monotonicMs();
  if (lastsMs) await sleep(lastsMs);
  runs.push({ from, to: monotonicMs() });
}

async function send(sender: Producer, command: Commands["send"]): Promise<Span> {
  const { durationsMs = [0], everyMs, bytes = 100, shape = "task", awaited = false } = command;
  const from = monotonicMs();
  const calls = durationsMs.map(async (lastsMs, index) => {
    if (everyMs) await sleep(index * everyMs);
    await sender.send({ ...randomJobOf(bytes), lastsMs }, shape, awaited);
  });
  await Promise.all(calls);
  return { from, to: monotonicMs() };
}

async function obey(request: Request<Commands>): Promise<unknown> {
  switch (request.do) {
    case "addWorker":
      members.push(await client.startWorker(request, run));
      return null;
    case "openProducer":
      producer = await client.openProducer(request);
      members.push(producer);
      return null;
    case "send":
      if (producer === undefined) throw new Error("No producer is open.");
      return send(producer, request);
    case "takeRuns":
      return runs.splice(0);
    case "close":
      producer = undefined;
      await Promise.all(members.splice(0).map((member) => member.close()));
      return null;
  }
}

await serve(obey);
