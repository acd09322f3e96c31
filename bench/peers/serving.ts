import { createInterface } from "node:readline";

/** Sends a message to the process that measures. */
export function say(message: object): void {
  process.stdout.write(`${JSON.stringify(message)}\n`);
}

/** Answers the commands of a `ProgramProcess`, and ends this process when its input ends. */
export async function serve<Request extends { readonly id: number }>(
  obey: (request: Request) => Promise<unknown>,
): Promise<never> {
  process.on("unhandledRejection", (error) => {
    process.stderr.write(`unhandled: ${error instanceof Error ? error.stack : error}\n`);
  });
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line) as Request;
    obey(request)
      .then((value) => say({ id: request.id, value: value ?? null }))
      .catch((error: unknown) => {
        say({ id: request.id, error: error instanceof Error ? error.message : String(error) });
      });
  }
  // Stores that were opened do not matter any more: their servers are removed next.
  process.exit(0);
}
