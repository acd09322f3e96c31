import type { Finding } from "../../src/diagnosis/finding.ts";

const COMMAND_OR_FLAG = /\betask (tasks|worker|agents|queues|limits|store|beat|doctor)|(^|\s)--\w/;
const SECOND_SENTENCE = /\. [A-Z]/;

/** How a finding breaks the rules for the parts that cards and posts show; empty if it does not. */
export function faultsOfParts({ headline, cause, hint, caution }: Finding): string[] {
  const faults: string[] = [];
  const parts = Object.entries({ headline, cause, hint, caution });
  for (const [name, text] of parts) {
    if (text === undefined) continue;
    if (COMMAND_OR_FLAG.test(text)) faults.push(`${name} has a command or flag: ${text}`);
    // A cause may quote the message of an error.
    if (name !== "cause" && SECOND_SENTENCE.test(text)) {
      faults.push(`${name} has several sentences: ${text}`);
    }
    const repeats = parts.some(([other, its]) => other !== name && its && text.includes(its));
    if (repeats) faults.push(`${name} repeats another part: ${text}`);
  }
  return faults;
}
