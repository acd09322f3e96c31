/** Warns a test that enqueues into the store of the project's development worker. */
import { resolve } from "node:path";
import type { Logger } from "../base/events/event-log.ts";
import { processWide } from "../base/process/process-wide.ts";
import type { Store } from "../store/store.ts";
import type { Middleware } from "../task/define/middleware.ts";
import { DEFAULT_STORE, directoryOf } from "./default-store.ts";

const TEST_STORE = processWide("test-store", () => ({ hasWarned: false }));

/**
 * The middleware that warns, once in a process; none for any other app. Opening the store is no
 * mistake yet: a module may await its app before `testApp` takes its place.
 */
export function testStoreWarner({ url }: Store, logger: Logger | false): Middleware[] {
  if (!logger || !isTestProcess() || !url?.startsWith("embedded:")) return [];
  const directory = directoryOf(DEFAULT_STORE);
  if (resolve(directoryOf(url)) !== directory) return [];
  const enqueue: Middleware["enqueue"] = ({ name }, next) => {
    if (!TEST_STORE.hasWarned) {
      TEST_STORE.hasWarned = true;
      const warning =
        `A test enqueued ${name} into the project's store ${directory}, so your development ` +
        "worker will run it without the test's mocks. Call testApp({ app }) from " +
        '"etask/testing" first, or run the tests with ETASK_STORE=memory:';
      logger.warn?.(warning, {});
    }
    return next();
  };
  return [{ enqueue }];
}

function isTestProcess(): boolean {
  const { NODE_ENV, VITEST, JEST_WORKER_ID, NODE_TEST_CONTEXT } = process.env;
  return NODE_ENV === "test" || Boolean(VITEST || JEST_WORKER_ID || NODE_TEST_CONTEXT);
}
