/** Cuts the streams of a Node server that closes, which would otherwise wait for them. */
import type { ServerResponse } from "node:http";
import type { Server } from "node:net";
import { systemClock } from "../base/clock.ts";

/** Node has no event for a call of `close`, so each server with streams is polled. */
const POLL_MS = 500;

const streamsOf = new WeakMap<Server, Set<ServerResponse>>();

/**
 * Destroys the response once the server has stopped listening. Ending it would not be enough: a
 * reader that has stalled never takes the end. Returns a function that cancels this.
 */
export function cutAtClose(server: Server, response: ServerResponse): () => void {
  const streams = streamsOf.get(server) ?? watch(server);
  streams.add(response);
  return () => void streams.delete(response);
}

function watch(server: Server): Set<ServerResponse> {
  const streams = new Set<ServerResponse>();
  const poll = () => {
    if (server.listening && streams.size > 0) return void systemClock.after(POLL_MS, poll);
    streamsOf.delete(server);
    for (const response of streams) response.destroy();
  };
  streamsOf.set(server, streams);
  systemClock.after(POLL_MS, poll);
  return streams;
}
