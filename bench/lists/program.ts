/** `program.ts MODULE` fills a store with `clients/MODULE.ts`, and times its operations. */
import { serve } from "../peers/serving.ts";
import type { Commands, Filling, Operations, Replies, Row } from "./protocol.ts";

type Request = { [Name in keyof Commands]: Commands[Name] & { id: number; do: Name } };

const client: { fill(filling: Filling): Promise<Operations> } = await import(
  `./clients/${process.argv[2]}.ts`
);
let operations: Operations = {};

async function timed(row: Row): Promise<Replies["call"]> {
  const [before, startedAt] = [process.cpuUsage(), performance.now()];
  const answer = await operations[row]?.call();
  const { user, system } = process.cpuUsage(before);
  return { answer, cpuMs: (user + system) / 1_000, wallMs: performance.now() - startedAt };
}

await serve(async (request: Request[keyof Commands]) => {
  switch (request.do) {
    case "fill":
      operations = await client.fill(request);
      return Object.keys(operations);
    case "expect":
      return operations[request.row]?.expect();
    case "call":
      return timed(request.row);
  }
});
