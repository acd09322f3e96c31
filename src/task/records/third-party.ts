/**
 * The rules of the mark `thirdParty`, which webhooks have. Such a task calls a server that is not
 * the application's, and its own limit has a key for each server. Nobody here can make that server
 * faster, so what follows from its slowness raises no alert.
 */
import type { LimitRecord } from "./limit-record.ts";
import type { SpecRecord } from "./spec-record.ts";

/** The limit whose key stands for the task's third party; `undefined` if it has none. */
export function partyLimitOf({ name, limits, thirdParty }: SpecRecord): LimitRecord | undefined {
  if (!thirdParty) return undefined;
  return limits?.find((limit) => limit.name === name && limit.key !== undefined);
}
