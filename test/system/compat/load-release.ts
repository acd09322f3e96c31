import type * as current from "../../../src/index.ts";
import { buildRelease } from "../../support/releases.ts";

/** The version of a release that the tests can build. */
export type Version = Parameters<typeof buildRelease>[0];

/** Imports a release for use with a virtual clock. */
export async function loadRelease(version: Version): Promise<typeof current> {
  const folder = await buildRelease(version);
  // This loads what the release would import on demand, while virtual time runs on.
  (await import(`${folder}/dist/testing/index.js`)).createVirtualClock();
  return import(`${folder}/dist/index.js`);
}
