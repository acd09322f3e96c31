/**
 * Serves the probe, the monitoring endpoints `/livez`, `/readyz`, `/metrics` and `/scale`, from a
 * thread of its own, so that a process whose event loop is blocked by a handler does not seem dead.
 *
 * This file is the main thread's side. It starts `probe-thread.ts`, which runs the HTTP server and
 * answers `/livez` itself, and it replies to the other requests, which that thread forwards.
 */

import type { Worker as Thread } from "node:worker_threads";
import type { App } from "../app/app.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { addressText } from "../base/text/address-text.ts";
import { startThread } from "../base/thread.ts";
import { systemClock } from "../base/time/clock.ts";
import { requireInteger, requireKnownKeys, requireText } from "../base/values/options.ts";
import { Answers } from "./answers.ts";
import type { WebAnswer } from "./http.ts";

/** Where a probe listens. */
export interface ProbeAddress {
  /**
   * Default: `127.0.0.1`, which only this machine can reach. `0.0.0.0` and `::` listen on all
   * addresses.
   */
  readonly host?: string | undefined;
  /** 0 picks a free one. */
  readonly port: number;
}

type ListenFailure = { readonly code: string; readonly message: string };

/**
 * Messages from the server thread: the port on which it listens, why it cannot listen, a ping to
 * see whether the main thread is blocked, or a forwarded request.
 */
export type ProbeQuestion =
  | { readonly listening: number }
  | { readonly failed: ListenFailure }
  | { readonly ping: true }
  | { readonly id: number; readonly url: string };

/**
 * Messages to the server thread: the reply to a ping, that a deploy has removed etask's files so
 * that `/livez` must fail, the response to a request, or the order to stop.
 */
export type ProbeReply =
  | { readonly pong: true }
  | { readonly replaced: true }
  | { readonly id: number; readonly answer: WebAnswer }
  | { readonly stop: true };

/** A listening probe. */
export interface ProbeServer extends AsyncDisposable {
  /** Such as `http://127.0.0.1:9464`. */
  readonly url: string;
  stop(): Promise<void>;
}

const HOST_DEFAULT = "127.0.0.1";
const HOST_LENGTH_MAX = 255;
const STOP_MS_MAX = 2_000;

/**
 * Starts listening. The process may exit without stopping it.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when it cannot listen there.
 */
export async function serveProbe(app: App, address: ProbeAddress): Promise<ProbeServer> {
  requireKnownKeys("serveProbe", address, ["host", "port"]);
  const host = requireText("host", address.host ?? HOST_DEFAULT, HOST_LENGTH_MAX);
  const port = requireInteger("port", address.port, 0, 65_535);
  const thread = startThread("probe/probe-thread", { host, port });
  const replaced = () => thread.postMessage({ replaced: true } satisfies ProbeReply);
  const answers = new Answers(app, systemClock, replaced);
  const listening = Promise.withResolvers<number>();
  thread.on("message", (question: ProbeQuestion) => {
    if ("listening" in question) listening.resolve(question.listening);
    else if ("failed" in question) listening.reject(notListening(host, port, question.failed));
    else if ("ping" in question) thread.postMessage({ pong: true } satisfies ProbeReply);
    else {
      const { id, url } = question;
      const reply = (answer: WebAnswer) => thread.postMessage({ id, answer } satisfies ProbeReply);
      answers.to(url).then(reply);
    }
  });
  thread.once("error", listening.reject);
  const ended = Promise.withResolvers<void>();
  thread.once("exit", () => ended.resolve());
  let stopped: Promise<void> | undefined;
  const stop = () => {
    answers[Symbol.dispose]();
    stopped ??= stopThread(thread, ended.promise);
    return stopped;
  };
  try {
    const boundPort = await listening.promise;
    thread.unref();
    const url = `http://${addressText({ host, port: boundPort })}`;
    return { url, stop, [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

function notListening(host: string, port: number, { code, message }: ListenFailure): Error {
  const why = code === "EADDRINUSE" ? "the port is already in use; choose another one" : message;
  return new InvalidOptionsError(`The probe cannot listen on ${host}, port ${port}: ${why}.`);
}

/** Asks the thread to stop, and terminates it if it has not exited in time. */
async function stopThread(thread: Thread, ended: Promise<void>): Promise<void> {
  thread.ref();
  thread.postMessage({ stop: true } satisfies ProbeReply);
  const cancel = systemClock.after(STOP_MS_MAX, () => void thread.terminate());
  await ended;
  cancel();
}
