import { type Command, Option } from "commander";
import { typedSize } from "../../base/byte-size.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { QueueOptions, StoredRetryOptions } from "../../index.ts";
import { durationArgument, wholeNumber } from "../arguments.ts";
import { type Presentation, sayChanged } from "../operation-commands.ts";

interface SetArguments {
  readonly retryAttempts?: string;
  readonly retryBackoff?: NonNullable<StoredRetryOptions["backoff"]>;
  readonly retryDelay?: string;
  readonly retryMax?: string;
  readonly timeout?: string;
  readonly retention?: string;
  readonly retentionSucceeded?: string;
  readonly retentionFailed?: string;
  readonly order?: "sharded" | "strict";
  readonly concurrency?: string;
  readonly keepCount?: string;
  readonly keepBytes?: string;
}

const NONE = "none";

/** `etask queues set`, whose flags are the parts of the settings. */
export const SET_QUEUE: Presentation = {
  notes:
    "The value none removes a setting: --timeout none, --retry-attempts none (the whole policy).",
  examples: [
    "mail --retry-attempts 5 --retry-delay 10s --timeout 30s",
    "mail --concurrency 2 --order strict --keep-count 10000",
  ],
  flags: {
    retry: false,
    timeout: false,
    retention: false,
    order: false,
    concurrency: false,
    keep: false,
  },
  moreFlags: (command) => {
    addSettings(command);
    return async (given) => {
      const options = queueOptionsOf(given);
      if (Object.keys(options).length > 0) return { ...options };
      throw new InvalidOptionsError("Nothing to set: pass at least one option.");
    };
  },
  say: sayChanged("is configured"),
};

function addSettings(command: Command): void {
  command
    .option("--retry-attempts <n>", "total attempts, for tasks without their own retry policy")
    .addOption(
      new Option(
        "--retry-backoff <kind>",
        "backoff between retries (default: exponential)",
      ).choices(["immediate", "constant", "linear", "exponential"]),
    )
    .option("--retry-delay <duration>", "delay before the first retry (default: 1s)")
    .option("--retry-max <duration>", "maximum delay between retries (default: 1h)")
    .option("--timeout <duration>", "time limit per attempt")
    .option("--retention <duration>", "how long finished tasks are kept")
    .option("--retention-succeeded <duration>", "how long succeeded tasks are kept (default: 1h)")
    .option("--retention-failed <duration>", "how long other finished tasks are kept (default: 7d)")
    .addOption(
      new Option(
        "--order <kind>",
        "strict starts tasks in order across all workers (default: sharded)",
      ).choices(["sharded", "strict", NONE]),
    )
    .option("--concurrency <n>", "maximum running tasks of this queue per worker")
    .option("--keep-count <n>", "maximum number of finished tasks to keep")
    .option("--keep-bytes <size>", "maximum total size of finished tasks to keep, such as 64MiB");
}

function queueOptionsOf(given: SetArguments): QueueOptions {
  const { timeout, order, concurrency, keepCount, keepBytes } = given;
  const retry = retryOf(given);
  const retention = retentionOf(given);
  const keep = {
    ...(keepCount !== undefined && { count: numberOrNull("--keep-count", keepCount) }),
    ...(keepBytes !== undefined && { bytes: keepBytes === NONE ? null : typedSize(keepBytes) }),
  };
  return {
    ...(retry !== undefined && { retry }),
    ...(timeout !== undefined && { timeout: timeout === NONE ? null : durationArgument(timeout) }),
    ...(retention !== undefined && { retention }),
    ...(order !== undefined && { order: (order as string) === NONE ? null : order }),
    ...(concurrency !== undefined && { concurrency: numberOrNull("--concurrency", concurrency) }),
    ...(Object.keys(keep).length > 0 && { keep }),
  };
}

function retryOf(given: SetArguments): StoredRetryOptions | null | undefined {
  const { retryAttempts, retryBackoff, retryDelay, retryMax } = given;
  const rest = {
    ...(retryBackoff !== undefined && { backoff: retryBackoff }),
    ...(retryDelay !== undefined && { delay: durationArgument(retryDelay) }),
    ...(retryMax !== undefined && { max: durationArgument(retryMax) }),
  };
  if (retryAttempts === NONE) return null;
  if (retryAttempts !== undefined) {
    return { attempts: wholeNumber("--retry-attempts", retryAttempts), ...rest };
  }
  if (Object.keys(rest).length === 0) return undefined;
  throw new InvalidOptionsError(
    "A retry policy is set as a whole: add --retry-attempts to the other --retry options.",
  );
}

function retentionOf(given: SetArguments): QueueOptions["retention"] {
  const { retention, retentionSucceeded, retentionFailed } = given;
  const each = {
    ...(retentionSucceeded !== undefined && { succeeded: durationArgument(retentionSucceeded) }),
    ...(retentionFailed !== undefined && { failed: durationArgument(retentionFailed) }),
  };
  if (retention !== undefined && Object.keys(each).length > 0) {
    throw new InvalidOptionsError(
      "--retention cannot be combined with --retention-succeeded or --retention-failed.",
    );
  }
  if (retention === NONE) return null;
  if (retention !== undefined) return durationArgument(retention);
  return Object.keys(each).length > 0 ? each : undefined;
}

function numberOrNull(option: string, text: string): number | null {
  return text === NONE ? null : wholeNumber(option, text);
}
