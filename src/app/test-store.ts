/**
 * Warns when a test enqueues a task into the project's development store. That happens if the test
 * uses the real app without calling `testApp`. The developer's worker would then run the task,
 * without the test's mocks.
 */

import type { Logger } from "../base/events/event-log.ts";
import { processWide } from "../base/process/process-wide.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import { DEFAULT_STORE, directoryOf, isSameStore } from "../env/default-store.ts";
import { findProgramEnvFiles, peekEnvFiles } from "../env/recorded-env.ts";
import type { Store } from "../store/store.ts";
import type { Middleware } from "../task/define/middleware.ts";

const TEST_STORE = processWide("test-store", () => ({ hasWarned: false }));

/**
 * Returns a middleware that logs the warning at the first enqueue in this process. Returns none
 * unless this is a test process and the app uses the project's store. Merely opening that store is
 * no mistake, because a module may await its app before `testApp` replaces it.
 */
export function testStoreWarner({ url }: Store, logger: Logger | false): Middleware[] {
  if (!logger || !isTestProcess() || url === undefined || url === "memory:") return [];
  const store = unlessThrows(() => projectStoreName(url));
  if (store === undefined) return [];
  const enqueue: Middleware["enqueue"] = ({ name }, next) => {
    if (!TEST_STORE.hasWarned) {
      TEST_STORE.hasWarned = true;
      const warning =
        `A test enqueued ${name} into ${store}, so your development ` +
        "worker will run it without the test's mocks. Call testApp({ app }) from " +
        '"etask/testing" first, or run the tests with ETASK_STORE=memory:';
      logger.warn?.(warning, {});
    }
    return next();
  };
  return [{ enqueue }];
}

/**
 * Describes the store at `url` for the warning, if it is the project's: the default folder, or a
 * store that one of the project's env files names. Otherwise returns `undefined`.
 */
function projectStoreName(url: string): string | undefined {
  if (isSameStore(url, DEFAULT_STORE)) return `the project's store ${directoryOf(DEFAULT_STORE)}`;
  const recorded = findProgramEnvFiles(process.argv[1]);
  if (!recorded) return undefined;
  // An app may take its store from any variable, but TEST_DATABASE_URL is meant for tests.
  const [variable] =
    [...peekEnvFiles(recorded, process.env)].find(
      ([name, value]) => !/(^|_)TEST/i.test(name) && isSameStore(value, url),
    ) ?? [];
  return variable && `the store that ${variable} names in the env files of ${recorded.folder}`;
}

function isTestProcess(): boolean {
  const { NODE_ENV, VITEST, JEST_WORKER_ID, NODE_TEST_CONTEXT } = process.env;
  return NODE_ENV === "test" || Boolean(VITEST || JEST_WORKER_ID || NODE_TEST_CONTEXT);
}
