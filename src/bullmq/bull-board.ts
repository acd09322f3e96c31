/**
 * What Bull Board needs beyond BullMQ's documented API.
 *
 * Its pages take Redis for granted, and break when `client` or `getBackend` refuses. Applications
 * must still get that refusal, so only the board gets other answers. It makes the same calls as
 * they do, and is told apart by its files in the stack. If those are bundled, it is refused too.
 */
import { refusedPromise } from "./missing.ts";
import { unsupported, unsupportedMember } from "./refusals.ts";

/** The dialog "Redis details" turns the page blank after an error, or without a peak of memory. */
const NO_REDIS = {
  info: async () =>
    "redis_version:none; etask/bullmq does not support Redis statistics\nused_memory_peak:0",
};

/** Whether this file of `@bull-board/api` is among the callers. Ask before the first `await`. */
export function isCalledByBoard(file: string): boolean {
  const frame = new RegExp(`@bull-board[\\\\/]api[\\\\/].*[\\\\/]${file}\\.[jt]s:`);
  return frame.test(String(new Error().stack));
}

/** Gives the prototype of Queue the members that the board's `BullMQAdapter` reads. */
export function serveBoard(prototype: object): void {
  const base: object = Object.getPrototypeOf(prototype);
  const changeable = { writable: true, configurable: true };
  Object.defineProperties(prototype, {
    // By this, the adapter accepts a queue whose class is not from the package `bullmq`.
    metaValues: { value: { version: "bullmq:etask" }, ...changeable },
    getBackend: { value: () => backendOrRefusal(), ...changeable },
    client: {
      get: () =>
        isServedToBoard() ? Promise.try(clientOfBoard) : refusedPromise("queue", "client"),
      set(value: unknown) {
        Reflect.set(base, "client", value, this);
      },
      configurable: true,
    },
  });
}

function isServedToBoard(): boolean {
  return isCalledByBoard("redisStats") || isCalledByBoard("flow");
}

function backendOrRefusal(): { client: typeof NO_REDIS } {
  if (!isServedToBoard()) throw unsupportedMember("queue", "getBackend");
  return { client: clientOfBoard() };
}

function clientOfBoard(): typeof NO_REDIS {
  if (isCalledByBoard("redisStats")) return NO_REDIS;
  // The page of every job polls its flow. With this status it shows none, instead of an alert.
  throw Object.assign(unsupported("FlowProducer"), { statusCode: 200 });
}
