/** A Nest application that was written for BullMQ. It names etask nowhere. */

/** Prints what happens to three jobs. The last one ends only after the shutdown has begun. */
export const MAIN = `
import "reflect-metadata";
import {
  BullModule, InjectQueue, OnQueueEvent, OnWorkerEvent, Processor, QueueEventsHost,
  QueueEventsListener, WorkerHost,
} from "@nestjs/bullmq";
import { Injectable, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Job, Queue, UnrecoverableError } from "bullmq";

@Processor("{mail}", { concurrency: 2 })
class Sender extends WorkerHost {
  async process(job: Job<{ to: string }>): Promise<string> {
    if (job.name === "bounce") throw new UnrecoverableError("no such address");
    if (job.attemptsMade === 0) throw new Error("busy");
    if (job.name === "slow") {
      const closing = new Promise((resolve) => this.worker.once("closing", resolve));
      console.log("running slow");
      await closing;
      await job.updateProgress(100);
    }
    return "sent to " + job.data.to;
  }

  @OnWorkerEvent("completed")
  onCompleted(job: Job, result: string) {
    console.log("worker:", job.name, result);
  }
}

@QueueEventsListener("{mail}")
class Listener extends QueueEventsHost {
  @OnQueueEvent("completed")
  onCompleted({ jobId, returnvalue }: { jobId: string; returnvalue: string }) {
    console.log("events:", jobId, returnvalue);
  }

  @OnQueueEvent("failed")
  onFailed({ jobId, failedReason }: { jobId: string; failedReason: string }) {
    console.log("events:", jobId, failedReason);
  }
}

@Injectable()
class Mailer {
  constructor(@InjectQueue("{mail}") readonly queue: Queue<{ to: string }>) {}
}

@Module({
  imports: [
    BullModule.forRoot({
      connection: { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) },
      prefix: "shop",
      defaultJobOptions: { attempts: 2 },
    }),
    BullModule.registerQueue({ name: "{mail}" }),
    BullModule.registerQueueAsync({
      name: "reports",
      useFactory: () => ({ forceDisconnectOnShutdown: true }),
    }),
  ],
  providers: [Sender, Listener, Mailer],
})
class Shop {}

// These compile only if the types of "bullmq" are etask's, also inside @nestjs/bullmq.
export const stepOf = (job: Job) => job.ctx.step("one", () => 1);
// @ts-expect-error
OnWorkerEvent("complete");
// @ts-expect-error
OnQueueEvent("complete");
// @ts-expect-error
Processor("{mail}", { concurrency: "2" });

async function main() {
  const app = await NestFactory.createApplicationContext(Shop, { logger: ["error"] });
  // Unlike enableShutdownHooks(), this does not kill a process that something keeps alive.
  process.once("SIGINT", () => app.close());
  app.enableShutdownHooks(["SIGTERM"]);
  await app.get(Listener).queueEvents.waitUntilReady();
  const { queue } = app.get(Mailer);
  console.log("completed before:", await queue.getCompletedCount());
  for (const name of ["welcome", "bounce", "slow"]) {
    await queue.add(name, { to: "ada" }, { jobId: name + process.pid });
  }
}
void main();
`;

/** The options of `nest new` that matter here. */
export const TSCONFIG = JSON.stringify({
  compilerOptions: {
    module: "nodenext",
    target: "es2023",
    experimentalDecorators: true,
    emitDecoratorMetadata: true,
    strict: true,
    skipLibCheck: true,
    types: ["node"],
    rootDir: "src",
    outDir: "dist",
  },
});

/** The versions of Nest and of `@nestjs/bullmq`. 11 is CommonJS, and 12 is ES modules. */
const VERSIONS = { 11: ["11.2.16", "11.0.5"], 12: ["12.8.0", "12.0.2"] } as const;

/** Its package.json before the move, with etask installed beside the real BullMQ. */
export function manifestOf(major: keyof typeof VERSIONS, tarball: string): string {
  const [nest, module] = VERSIONS[major];
  const dependencies = {
    "@nestjs/bullmq": module,
    "@nestjs/common": nest,
    "@nestjs/core": nest,
    "@types/node": "26.6.13",
    bullmq: "6.7.0",
    etask: `file:${tarball}`,
    "reflect-metadata": "0.2.2",
    rxjs: "7.8.2",
  };
  return JSON.stringify({ name: "shop", private: true, dependencies });
}
