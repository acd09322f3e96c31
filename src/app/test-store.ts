/** Warns a test that enqueues into the store of the project's development worker. */
import type { Logger } from "../base/events/event-log.ts";
import { processWide } from "../base/process/process-wide.ts";
import { DEFAULT_STORE, directoryOf, isSameStore } from "../env/default-store.ts";
import { findProgramEnvFiles, peekEnvFiles } from "../env/recorded-env.ts";
import { unlessFailing } from "../env/unless-failing.ts";
import type { Store } from "../store/store.ts";
import type { Middleware } from "../task/define/middleware.ts";

const TEST_STORE = processWide("test-store", () => ({ hasWarned: false }));

/**
 * The middleware that warns, once in a process; none for any other app. Opening the store is no
 * mistake yet: a module may await its app before `testApp` takes its place.
 */
export function testStoreWarner({ url }: Store, logger: Logger | false): Middleware[] {
  if (!logger || !isTestProcess() || url === undefined || url === "memory:") return [];
  const store = unlessFailing(() => projectStoreName(url));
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

/** Names the store at `url`, if it is the default or a recorded env file has it. */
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
