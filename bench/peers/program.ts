/**
 * The program that produces and works for every contender that has a client for Node:
 * `program.ts MODULE [CHECKOUT]` opens `contenders/MODULE.ts`, of that checkout if one is given,
 * and does what `protocol.ts` says. It ends when its input ends, so nothing is left when the
 * process that measures dies.
 */
import { pathToFileURL } from "node:url";
import type { Client, Connection } from "./contender.ts";
import {
  awaitResults,
  beginWorkflows,
  enqueueArrivals,
  enqueueBulk,
  enqueueFlow,
  enqueueSingles,
} from "./producing.ts";
import type { Request } from "./protocol.ts";
import { say, serve } from "./serving.ts";
import { startWorking, type Working } from "./working.ts";

const [module = "", checkout] = process.argv.slice(2);
const peers = checkout === undefined ? "." : pathToFileURL(`${checkout}/bench/peers`).href;
const clients: Client[] = [];
let connection: Connection = {};
let working: Working | undefined;

/** The first `count` clients; opens those that are missing. */
async function openClients(count = 1): Promise<readonly Client[]> {
  const contender = (await import(`${peers}/contenders/${module}.ts`)) as {
    open(connection: Connection): Promise<Client>;
  };
  while (clients.length < count) {
    // Apps of etask with the same URL would share their connections and commits.
    const url = `${connection.url}?application_name=client-${clients.length}`;
    clients.push(await contender.open(clients.length === 0 ? connection : { ...connection, url }));
  }
  return clients.slice(0, count);
}

function opened(): Client {
  const [client] = clients;
  if (client === undefined) throw new Error("The first command must be open.");
  return client;
}

async function stopWorking(): Promise<unknown> {
  const stopped = await working?.stop();
  working = undefined;
  return stopped;
}

async function obey(request: Request): Promise<unknown> {
  switch (request.do) {
    case "open":
      connection = request.connection;
      await openClients();
      return null;
    case "prepare":
      await opened().prepare?.(request.queue);
      return null;
    case "remove":
      await opened().removeEnded?.(request.queue);
      return null;
    case "enqueue":
      return enqueueSingles(await openClients(request.clients), request);
    case "bulk":
      return enqueueBulk(opened(), request);
    case "flow":
      return enqueueFlow(opened(), request);
    case "arrivals":
      return enqueueArrivals(opened(), request);
    case "await":
      return awaitResults(opened(), request);
    case "begin":
      return beginWorkflows(opened(), request);
    case "work":
      working = await startWorking(opened(), request, say);
      return null;
    case "tally":
      return working?.tally();
    case "stop":
      return stopWorking();
    case "close":
      await stopWorking();
      await Promise.all(clients.splice(0).map((client) => client[Symbol.asyncDispose]()));
      return null;
  }
}

await serve(obey);
