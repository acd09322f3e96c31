import { expect } from "vitest";
import type { Clock } from "../../src/base/time/clock.ts";
import { whileAvailable } from "../../src/diagnosis/availability.ts";
import {
  checkWork,
  type DiagnoseOptions,
  orOutage,
  problemsIn,
} from "../../src/diagnosis/diagnose.ts";
import type { Finding } from "../../src/diagnosis/finding.ts";
import { checkServers } from "../../src/diagnosis/servers.ts";
import { checkSpace } from "../../src/diagnosis/space.ts";
import type { Store } from "../../src/store/store.ts";
import { faultsOfParts } from "./finding-parts.ts";

/** What a round of the periodic diagnosis finds, without its budget and its brief samples. */
export async function diagnose(
  store: Store,
  clock: Clock,
  options: DiagnoseOptions = {},
): Promise<Finding[]> {
  const checks = async () => {
    const work = await checkWork(store, () => clock.now(), options);
    const servers = await checkServers(store, clock);
    return problemsIn([...servers, ...work, ...(await checkSpace(store, clock.now()))]);
  };
  const findings = await orOutage(store, clock, whileAvailable(store, clock, checks()));
  expect(findings.flatMap(faultsOfParts)).toEqual([]);
  return findings;
}
