/** Brings jobs into each state in each way, and checks that lists, counts and `getState` agree. */
import { expect } from "vitest";
import { DelayedError, type Job, type JobState, type Queue } from "../../../../src/bullmq/index.ts";
import { defineTask } from "../../../../src/index.ts";
import { gate, next } from "../quick.ts";
import { HOUR, idsOf, openCounted } from "./counted.ts";

type Expected = Partial<Record<JobState | "unknown", readonly string[]>>;

const TYPES = ["active", "completed", "delayed", "failed", "prioritized", "waiting"] as const;
const RANGES = [
  [0, 0],
  [1, 2],
  [1, -2],
  [-2, -1],
  [-3, -2],
  [-3, 1],
  [2, 99],
  [99, 120],
] as const;

/** Expects these jobs and no others, and each range to be that part of the whole list. */
export async function expectJobs(queue: Queue, expected: Expected): Promise<void> {
  const counts = await queue.getJobCounts();
  for (const type of TYPES) {
    const all = idsOf(await queue.getJobs(type, 0, -1, true));
    const wanted = (expected[type] ?? []).toSorted();
    expect([type, all.toSorted(), counts[type]]).toEqual([type, wanted, wanted.length]);
    for (const [start, end] of RANGES) {
      for (const list of [all, all.toReversed()]) {
        const page = idsOf(await queue.getJobs(type, start, end, list === all));
        expect(page, `${type} ${start} ${end}`).toEqual(list.slice(start, end + 1 || undefined));
      }
    }
  }
  for (const [state, ids] of Object.entries(expected)) {
    for (const id of ids) expect([id, await queue.getJobState(id)]).toEqual([id, state]);
  }
  const { waiting = 0, prioritized = 0, delayed = 0 } = counts;
  expect(await queue.count()).toBe(waiting + prioritized + delayed);
}

const child = defineTask({
  name: "child",
  retry: { attempts: 1 },
  run: (fails: boolean) => (fails ? Promise.reject(new Error("no")) : "ok"),
});

async function processJob(job: Job): Promise<unknown> {
  const { id = "", ctx, attemptsMade } = job;
  if (id.includes("steps")) await ctx.step("one", () => 1);
  if (id.includes("child")) await ctx.run(child, id.includes("fails"));
  if (id.includes("sleeps")) await ctx.sleep("long", "1h");
  if (id.includes("moved")) {
    await job.moveToDelayed(Date.now() + HOUR);
    throw new DelayedError();
  }
  if (id.includes("fails") || (id.includes("second") && attemptsMade === 0)) throw new Error("no");
  return "ok";
}

export async function checkAgreement(url: string, layout: 3 | 4 = 4): Promise<void> {
  await using counted = await openCounted({ url, tasks: [child], layout });
  const { app, queue, queueOf, work } = counted;
  await app.createWorker({ queues: ["default"] }).start();
  const add = (jobId: string, opts = {}) => queue.add("n", {}, { jobId, ...opts });
  const cancel = (id: string) => app.tasks.cancel(`bull-mail.${id}`);
  const stateOf = (id: string) => () => queue.getJobState(id);

  const completed = ["plain", "steps", "child", "second"];
  const failed = ["fails", "steps-fails", "child-fails", "cancelled", "expired"];
  const delayed = ["later", "moved", "sleeps", "backoff-fails"];
  const unknown = ["gone", "gone-steps", "gone-fails", "gone-cancelled"];
  const running = gate();
  const worker = work((job) => (job.id === "runs" ? running.passed : processJob(job)), {
    concurrency: 2,
  });
  const ends = Promise.all([next(worker, "completed", 7), next(worker, "failed", 7)]);
  for (const id of ["plain", "steps", "child", "moved", "sleeps", "again"]) await add(id);
  for (const id of ["fails", "steps-fails", "child-fails", "again-fails"]) await add(id);
  await add("second", { attempts: 2 });
  await add("backoff-fails", { attempts: 2, backoff: HOUR });
  for (const id of ["gone", "gone-steps"]) await add(id, { removeOnComplete: true });
  await add("gone-fails", { removeOnFail: true });
  await ends;
  await add("runs");
  await expect.poll(stateOf("runs")).toBe("active");
  for (const id of ["moved", "sleeps"]) await expect.poll(stateOf(id)).toBe("delayed");

  await queue.pause();
  await worker.pause(true);
  await add("later", { delay: HOUR });
  await add("cancelled");
  await add("gone-cancelled", { delay: HOUR, removeOnFail: true });
  await Promise.all(["cancelled", "gone-cancelled"].map(cancel));
  await app.tasks.enqueue("bull-mail", {}, { id: "bull-mail.expired", expiresIn: "1s" });
  await app.tasks
    .handle("bull-mail.expired")
    .result()
    .catch(() => {});
  await (await queue.getJob("again"))?.retry("completed");
  await (await queue.getJob("again-fails"))?.retry();
  await add("waits");
  for (const priority of [1, 2, 3]) await add(`priority-${priority}`, { priority });
  const longer = queueOf("mail-2");
  await longer.add("n", {}, { jobId: "other" });
  await longer.add("n", {}, { jobId: "other-later", delay: HOUR });

  const waiting = ["again", "again-fails", "waits"];
  const prioritized = ["priority-1", "priority-2", "priority-3"];
  const active = ["runs"];
  await expectJobs(queue, { active, completed, delayed, failed, prioritized, waiting, unknown });
  await expectJobs(longer, { waiting: ["other"], delayed: ["other-later"] });
  running.pass();
  await worker.close();
  expect((await queue.clean(0, 0, "failed")).toSorted()).toEqual(failed.toSorted());
  expect(await queue.getJobCounts()).toMatchObject({ completed: completed.length + 1, failed: 0 });
  expect(counted.errors).toEqual([]);
}
