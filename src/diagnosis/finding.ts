import { counted } from "../base/text/counted.ts";
import type { See, WhyReason } from "../broker/why/reason.ts";
import type { Store } from "../store/store.ts";
import type { TaskFailure } from "../task/failure.ts";
import { CHECK_OF, type FindingCode } from "./codes.ts";
import type { FindingRemedy } from "./remedy.ts";

/** The key of a finding's facts. JSON omits them, because they name what `redact` may hide. */
export const FACTS: unique symbol = Symbol("facts");

/** What connects a finding with others; see `causes.ts`. */
export interface FindingFacts {
  readonly traits?: readonly string[];
  /** A finding that has all traits of one of these lists follows from this one. */
  readonly explains?: readonly (readonly string[])[];
  /** Like `explains`, but only while this finding has no cause itself. */
  readonly resembles?: readonly (readonly string[])[];
  readonly stopsWrites?: true;
  /** Replaces the message while the store accepts no writes. */
  readonly ifUnwritten?: string;
  /** What its command may do, besides a retry or a cancel of its `task`; see `remedy.ts`. */
  readonly remedies?: readonly FindingRemedy[];
  /** The start of the message that names an error, and the error that the message quotes later. */
  readonly quotes?: { readonly lead: string; readonly error: TaskFailure };
}

/** The result of one check. */
export interface Finding {
  /** `error`: somebody has to act; `warning`: somebody should know. */
  readonly level: "ok" | "warning" | "error";
  /** What was checked, in one word. */
  readonly check: string;
  /** The kind of problem; absent if the level is `ok`. */
  readonly code?: FindingCode;
  /** The first sentence says what is wrong and since when; further ones say why. */
  readonly message: string;
  /** What to do about it. */
  readonly advice?: string;
  /** The command of the advice, complete and quoted for a POSIX shell; absent if there is none. */
  readonly command?: string;
  /** The same while the problem lasts, however its numbers change. */
  readonly key?: string;
  /** When the problem began, if that is recorded. */
  readonly since?: Date;
  /** One of the affected tasks, its queue, and what `why` says of it. */
  readonly task?: string;
  readonly queue?: string;
  readonly reason?: WhyReason;
  /** If it lasts until it is dismissed: the id that `findings.dismiss` takes. */
  readonly dismiss?: string;
  /** If it follows from another finding: the key of that one. */
  readonly causedBy?: string;
  readonly [FACTS]?: FindingFacts;
}

/** The default key is the message without its durations and sizes, which change between checks. */
export function stableKey({ key, message }: Finding): string {
  return key ?? message.replace(/\d[\d.]* ?[smhdM]\w*/g, "");
}

/** What is diagnosed: a store at one moment, as far as the reader may see its tasks. */
export interface Scene {
  readonly store: Store;
  readonly now: number;
  readonly see: See;
}

/** How long something that has happened stays a finding. */
export const LATELY_MS = 900_000;
/** Most findings of one kind. */
const NAMED_MAX = 20;

/** What to do: words alone, or the result of {@link advise}. */
export type Advice = string | Pick<Finding, "advice" | "command">;

/** Advice that ends with a complete command. Quote free text in it with `shellWord`. */
export function advise(words: string, command: string): Exclude<Advice, string> {
  return { advice: `${words} ${command}`.trimStart(), command };
}

/** The advice as one text, with its command. */
export function adviceOf({ advice = "", command = "" }: Finding): string {
  return advice.includes(command) ? advice : `${advice} Run: ${command}`.trimStart();
}

/** Advice that ends with the remedy of a reason, and has its command. */
export function adviseAs(words: string | undefined, { remedy, command }: WhyReason): Advice {
  const advice = [words, remedy].filter(Boolean).join(" ");
  return { ...(advice && { advice }), ...(command && { command }) };
}

/** The fields of a finding that hold its advice. */
export function adviceFields(advice: Advice): Pick<Finding, "advice" | "command"> {
  return typeof advice === "string" ? { advice } : advice;
}

/** Everything is fine. */
export function ok(check: string, message: string): Finding {
  return { level: "ok", check, message };
}

/** Worth knowing. */
export function warning(code: keyof typeof CHECK_OF, message: string, advice: Advice): Finding {
  return { level: "warning", check: CHECK_OF[code], code, message, ...adviceFields(advice) };
}

/** Somebody has to act. */
export function error(code: keyof typeof CHECK_OF, message: string, advice: Advice): Finding {
  return { level: "error", check: CHECK_OF[code], code, message, ...adviceFields(advice) };
}

/** The first findings of a long list, and one that counts the others. */
export function firstFindings(findings: readonly Finding[], noun: string): Finding[] {
  const [next, ...others] = findings.slice(NAMED_MAX);
  if (!next) return [...findings];
  const message = `the same applies to at least ${counted(others.length + 1, `more ${noun}`)}`;
  const advice = advise("Fix the ones above, then list the rest:", "etask doctor");
  const { check, code } = next;
  const rest = { check, ...(code && { code }), message, ...advice, key: `more ${noun}` };
  return [...findings.slice(0, NAMED_MAX), { level: "warning", ...rest }];
}
