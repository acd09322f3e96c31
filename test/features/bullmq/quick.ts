/** Queues and Workers on a memory store, which are closed after the test. */
import { onTestFinished } from "vitest";
import * as bull from "../../../src/bullmq/index.ts";
import { createApp } from "../../../src/index.ts";

export async function open() {
  const app = await createApp({ store: "memory:", logger: false });
  const opened: { close(force?: boolean): Promise<void> }[] = [];
  const errors: Error[] = [];
  const keep = <Each extends bull.QueueBase>(each: Each) => {
    opened.push(each.on("error", (error) => errors.push(error)));
    return each;
  };
  onTestFinished(async () => {
    await Promise.all(opened.map((each) => each.close(true)));
    await app.close();
    if (errors.length > 0) throw errors[0];
  });
  const queueOf = (name: string, opts?: bull.QueueOptions) =>
    keep(new bull.Queue(name, { app, ...opts }));
  return {
    app,
    queueOf,
    queue: queueOf("mail"),
    work: (processor: bull.Processor, opts?: bull.WorkerOptions, name = "mail") =>
      keep(new bull.Worker(name, processor, { app, ...opts })),
    events: () => keep(new bull.QueueEvents("mail", { app })),
  };
}

/** The arguments of the next `count` events of this name. */
export function next(emitter: bull.QueueBase, event: string, count = 1): Promise<bull.Untyped[][]> {
  const seen: unknown[][] = [];
  return new Promise((resolve) => {
    emitter.on(event, (...args) => {
      if (seen.length < count && seen.push(args) === count) resolve(seen);
    });
  });
}

/** A promise that the test resolves. */
export function gate() {
  let pass = () => {};
  const passed = new Promise<void>((resolve) => {
    pass = resolve;
  });
  return { pass, passed };
}
