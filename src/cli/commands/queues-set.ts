/**
 * Defines the flags of `etask queues set`. A queue's settings are nested objects, but flags are
 * flat. So the generated flags are turned off (`false` under `flags`), and replaced by one flag for
 * each member, such as `--retry-attempts`. `settingsOf` assembles the settings from them.
 */
import { field, textField } from "../../app/operations/field.ts";
import type { OperationInput } from "../../app/operations/operation.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { typedSize } from "../../base/values/byte-size.ts";
import { addFlags, type FlagField, type FlagFields } from "../flags.ts";
import { type Presentation, printChanged } from "../operation-commands.ts";

const RETRY: FlagFields = {
  attempts: orNone(field("integer", "total attempts, for tasks without their own retry policy")),
  backoff: textField("kind", "backoff between retries (default: exponential)", {
    choices: ["immediate", "constant", "linear", "exponential"],
  }),
  delay: field("duration", "delay before the first retry (default: 1s)"),
  max: field("duration", "maximum delay between retries (default: 1h)"),
};

const KEEP: FlagFields = {
  count: orNone(field("integer", "maximum number of finished tasks to keep")),
  bytes: orNone({
    ...textField("size", "maximum total size of finished tasks to keep, such as 64MiB"),
    read: typedSize,
  }),
};

const SETTINGS: FlagFields = {
  retry: field("json", "", { fields: RETRY }),
  timeout: orNone(field("duration", "time limit per attempt")),
  retention: orNone(field("duration", "how long finished tasks are kept")),
  succeeded: field("duration", "how long succeeded tasks are kept (default: 1h; 4d with an id)"),
  failed: field("duration", "how long other finished tasks are kept (default: 7d)"),
  order: orNone(
    textField("kind", "strict starts tasks in order across all workers (default: sharded)", {
      choices: ["sharded", "strict", "none"],
    }),
  ),
  concurrency: orNone(field("integer", "maximum running tasks of this queue per worker")),
  keep: field("json", "", { fields: KEEP }),
};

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
    const names = { succeeded: "--retention-succeeded", failed: "--retention-failed" };
    const read = addFlags(command, SETTINGS, names);
    return async (given, cli) => settingsOf(await read(given, cli));
  },
  render: printChanged("is configured"),
};

/** Lets a flag accept the value `none`, which is read as `null` and removes the setting. */
function orNone(flag: FlagField): FlagField {
  return { ...flag, none: true };
}

function settingsOf(given: OperationInput): OperationInput {
  if (Object.keys(given).length === 0) {
    throw new InvalidOptionsError("Nothing to set: pass at least one option.");
  }
  const { retry, succeeded, failed, ...settings } = given;
  const { attempts } = Object(retry);
  if (retry && attempts === undefined) {
    throw new InvalidOptionsError(
      "A retry policy is set as a whole: add --retry-attempts to the other --retry options.",
    );
  }
  const isPerOutcome = succeeded !== undefined || failed !== undefined;
  if (isPerOutcome && settings.retention !== undefined) {
    throw new InvalidOptionsError(
      "--retention cannot be combined with --retention-succeeded or --retention-failed.",
    );
  }
  return {
    ...settings,
    retry: attempts === null ? null : retry,
    ...(isPerOutcome && { retention: { succeeded, failed } }),
  };
}
