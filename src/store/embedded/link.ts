/**
 * Connects the two halves of the embedded store's write path: the `StoreWriter`, which queues the
 * requests of callers, and the `WriteLoop`, which runs them in LMDB transactions. The loop normally
 * runs in a worker thread ({@link threadLink}). A store that is opened with `inline` runs it in the
 * caller's own thread ({@link inlineLink}).
 *
 * Both links pass the loop's answers to `writer.settle`, and call `onChange` when the store may
 * have a new revision, so that the watches of this process look for changes.
 */
import type { Worker } from "node:worker_threads";
import { startThread } from "../../base/thread.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { Random } from "../../base/values/random.ts";
import { StoreUnavailableError } from "../store-errors.ts";
import { createNotice } from "./notice.ts";
import type { ToWriter, WriterOptions, Written } from "./requests.ts";
import type { Tables } from "./tables.ts";
import { WriteLoop } from "./write-loop.ts";
import type { StoreWriter, WriterLink } from "./writer.ts";

/** How long closing waits for a thread that does not end by itself. */
const CLOSE_MS_MAX = 10_000;

/** Starts the writing thread; resolves when it has opened the store. */
export async function startWriterThread(options: WriterOptions): Promise<Worker> {
  const worker = startThread("store/embedded/writer-thread", options);
  await new Promise<void>((resolve, reject) => {
    const fail = (reason: unknown) => {
      const text = `The embedded store's writer thread did not start: ${String(reason)}`;
      reject(new StoreUnavailableError(text, "no", reason));
    };
    worker.once("message", () => resolve());
    worker.once("error", fail);
    worker.once("exit", (code) => fail(`it exited with code ${code}.`));
  });
  return worker;
}

/** Connects a writer to its thread. An idle thread does not keep the process alive. */
export function threadLink(
  worker: Worker,
  clock: Clock,
  writer: StoreWriter,
  onChange: () => void,
): WriterLink {
  const send = (message: ToWriter, transfer: ArrayBuffer[] = []) =>
    worker.postMessage(message, transfer);
  const ended = new Promise<void>((resolve) => worker.once("exit", () => resolve()));
  worker.on("message", ({ changed, answers }: Written) => {
    if (changed) onChange();
    writer.settle(answers);
  });
  worker.on("error", (error) => writer.lose(String(error)));
  worker.on("exit", () => writer.lose("its thread exited"));
  worker.unref();
  return {
    send: (requests) => {
      // The encoded commits are transferred to the thread instead of being copied.
      const buffers = requests.flatMap((request) =>
        request.op === "commit" ? [request.packed.bytes.buffer] : [],
      );
      send({ kind: "requests", requests }, buffers);
    },
    hold: (awaited) => (awaited ? worker.ref() : worker.unref()),
    close: async () => {
      worker.ref();
      send({ kind: "close" });
      const late = Promise.withResolvers<void>();
      const cancel = clock.after(CLOSE_MS_MAX, late.resolve);
      await Promise.race([ended, late.promise]);
      cancel();
      // If the thread has not ended, it is stuck in a system call. Terminating it would wait for
      // that call too, so it is only unreferenced.
      worker.unref();
    },
  };
}

/** Runs a writer's write loop in the current thread, with its own handle of the store. */
export function inlineLink(
  tables: Tables,
  options: WriterOptions & { readonly clock: Clock; readonly random: Random },
  writer: StoreWriter,
  onChange: () => void,
): WriterLink {
  // The notice is a file whose modification wakes the watches of other processes.
  const notice = createNotice(options.directory);
  const loop = new WriteLoop(tables, {
    clock: options.clock,
    random: options.random,
    historyMs: options.historyMs,
    onWritten: ({ changed, answers }: Written) => {
      if (changed) {
        notice.send();
        onChange();
      }
      writer.settle(answers);
    },
  });
  // Starts the periodic removal of expired leases and old history.
  if (options.tend) loop.start();
  return {
    send: (requests) => loop.push(requests),
    hold: () => {},
    close: async () => {
      loop.close();
      notice.close();
    },
  };
}
