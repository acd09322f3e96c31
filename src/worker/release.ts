/**
 * A worker's *release* names the version of the user's code that it runs. It comes from the option
 * `release`, or else from an environment variable such as those that hosting platforms set.
 */

import { printable } from "../base/text/printable.ts";
import { requireText } from "../base/values/options.ts";

const LENGTH_MAX = 64;

/** The variables that name a release, in order of precedence. */
const VARIABLES = [
  "ETASK_RELEASE",
  "SENTRY_RELEASE",
  "DD_VERSION",
  "HEROKU_RELEASE_VERSION",
  "RENDER_GIT_COMMIT",
  "RAILWAY_GIT_COMMIT_SHA",
  "VERCEL_GIT_COMMIT_SHA",
  "K_REVISION",
  "CONTAINER_APP_REVISION",
  "KAMAL_VERSION",
  "FLY_IMAGE_REF",
  "SOURCE_COMMIT",
];

/**
 * Returns the release, or `undefined` if nothing names one. An option that is too long throws. A
 * variable is shortened instead, because it must not keep a worker from starting.
 */
export function resolveRelease(
  given: unknown,
  env: NodeJS.Dict<string> = process.env,
): string | undefined {
  if (given !== undefined) return printable(requireText("release", given, LENGTH_MAX));
  const found = VARIABLES.map((name) => env[name]?.trim()).find(Boolean);
  if (found === undefined) return undefined;
  // Abbreviate a Git commit hash.
  if (/^[0-9a-f]{40}$/.test(found)) return found.slice(0, 12);
  // Of an image reference such as `registry/app:v12`, keep the tag: only that changes in a deploy.
  return printable(found.replace(/^[^:]+\/[^:]+:(?=.)/, "")).slice(-LENGTH_MAX);
}
