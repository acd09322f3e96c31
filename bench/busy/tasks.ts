import { defineTask } from "etask";

/** The input of a stored task. */
export interface Job {
  readonly customer: string;
  readonly text: string;
}

/** The first example of the page on limits. */
export const invoice = defineTask({
  name: "invoice",
  run: (_: Job) => {},
  limit: [
    { key: ({ customer }) => customer, running: 3 },
    { across: "billing-api", starts: "100/1m" },
  ],
});

export const mail = defineTask({ name: "mail", run: (_: Job | null) => {} });

/** Blocks the event loop for longer than the Beat's lease, so that its leader is replaced. */
export const block = defineTask({
  name: "block",
  run: () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6_000),
});

/** Holds the only permit for ever, if it runs in the process with this id. */
export const hold = defineTask({
  name: "hold",
  run: (pid: number) => (pid === process.pid ? new Promise<void>(() => {}) : undefined),
  limit: { running: 1 },
});

export const TASKS = [invoice, mail, block, hold];
