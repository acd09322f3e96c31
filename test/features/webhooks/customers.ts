import type { ServerResponse } from "node:http";
import { systemClock } from "../../../src/base/time/clock.ts";
import {
  type WebhookInput,
  type WebhookTaskOptions,
  webhookTask,
} from "../../../src/kinds/http/index.ts";
import type { FailedTask } from "../../../src/task/define/failed-task.ts";
import { type TestAppOptions, testApp } from "../../../src/testing/test-app.ts";
import { diagnose } from "../../support/diagnose.ts";
import { type Arrived, HttpServer } from "../http/http-server.ts";

export const SECRET = `whsec_${Buffer.alloc(32, "one").toString("base64")}`;
export const TOKEN = "hunter2";
export const HOUR_MS = 3_600_000;

/** Less than the timeout, so that a request that does not hang never times out. */
const STEP_SECONDS = 5;

export const eventFor = (endpoint: string, data: unknown = {}) => ({
  endpoint,
  type: "invoice.paid",
  data,
});

/** Answers with the status in the endpoint's id, as in `ep_500`, and never if it has `hang`. */
function answerById({ path }: Arrived, response: ServerResponse): void {
  if (!path.includes("hang")) response.writeHead(Number(/ep_(\d{3})/.exec(path)?.[1] ?? 204)).end();
}

interface Setup extends Partial<WebhookTaskOptions<WebhookInput>> {
  readonly answer?: typeof answerById;
  readonly app?: Partial<TestAppOptions>;
}

/** A test app with a webhook task, and one server on loopback that plays all its endpoints. */
export async function openCustomers({ answer = answerById, app, ...options }: Setup = {}) {
  const server = await HttpServer.open(answer);
  const failures: FailedTask<WebhookInput>[] = [];
  const lookups: { id: string; at: number; signal: AbortSignal }[] = [];
  const loudLines: string[] = [];
  const deliver = webhookTask({
    name: "webhook",
    allowPrivate: ["127.0.0.1"],
    endpoint: (id, { signal }) => {
      lookups.push({ id, at: t.clock.now(), signal });
      return { url: server.url(`/${TOKEN}/${encodeURIComponent(id)}`), secret: SECRET };
    },
    onFailed: (failed) => void failures.push(failed),
    ...options,
  });
  const note = (text: string) => void loudLines.push(text);
  const t = await testApp({ tasks: [deliver], logger: { warn: note, error: note }, ...app });
  const hanging = () => lookups.filter(({ id, signal }) => id.includes("hang") && !signal.aborted);
  const active = () => t.app.ownWorkers.reduce((sum, worker) => sum + worker.active, 0);
  /** Waits until every running attempt is one that hangs. */
  const settle = async () => {
    for (await t.clock.settle(); active() > hanging().length; await t.clock.settle()) {
      await systemClock.sleep(1);
    }
  };
  return {
    t,
    server,
    deliver,
    failures,
    lookups,
    /** The log's warnings and errors. */
    loudLines,
    findings: async () => (await diagnose(t.app.checkedStore, t.clock)).map(({ code }) => code),
    /** Unlike `t.skip`, lets time pass while requests hang. */
    async passSeconds(seconds: number) {
      for (let left = seconds; left > 0; left -= STEP_SECONDS) {
        await settle();
        await t.clock.advance(Math.min(left, STEP_SECONDS) * 1_000);
      }
      await settle();
    },
    async [Symbol.asyncDispose]() {
      await server[Symbol.asyncDispose]();
      await t.close();
    },
  };
}
