import { InvalidOptionsError } from "../../base/errors.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import { type DelayOptions, type OptionFor, optionsFor } from "./enqueue-options.ts";

/** Options of `signalOrStart`. Those of `delay` apply if the call starts the task. */
export interface SignalOrStartOptions extends Pick<DelayOptions, OptionFor<"start">> {
  /** The id of the task. */
  readonly id: string;
  /** 1 to 200 characters. A task accepts a signal only once with the same id, across its runs. */
  readonly signalId?: string | undefined;
}

const OPTIONS = [...optionsFor("start"), "signalId"];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for an unknown option, or without an id. */
export function checkSignalOrStart(options: Partial<SignalOrStartOptions> = {}): void {
  requireKnownKeys("signalOrStart", options, OPTIONS);
  if (options.id !== undefined) return;
  throw new InvalidOptionsError(
    "signalOrStart needs the id of the task. Call signalOrStart(input, signal, value, { id }).",
  );
}
