/**
 * Reads from a handler's source text that it is no workflow. Such a handler is never replayed, and
 * its enqueues need no record. Any text that this file does not understand counts as a workflow's,
 * so a mistake only costs time.
 */
import { handlerTextsOf } from "./handler-digest.ts";

/** A member of `ctx` that gives no access to steps. */
const PLAIN_MEMBER =
  "(?:id|idempotencyKey|name|queue|priority|headers|tags|schedule|tick|attempt|snoozes|fence|" +
  "signal|progress|advance|log|stream|setCost|app|store)(?![\\w$])";
/** A character of a destructuring pattern, but no bracket and no start of a string or comment. */
const SIMPLE = "[\\w$\\s,:.=]";
const INPUT = `[\\w$]+|[{[](?:${SIMPLE}|[{[]${SIMPLE}*[}\\]])*[}\\]]`;
const PLAIN_PATTERN = `\\{(?:\\s*${PLAIN_MEMBER}(?:\\s*:\\s*[\\w$]+)?\\s*(?:,|(?=\\})))*\\s*\\}`;
const ONLY_INPUT = /^(?:async\s+)?[\w$]+\s*=>/;
/** At most two parameters. The group is the name of the second, unless that is destructured. */
const PARAMETERS = new RegExp(
  `^[\\w$\\s]*\\(\\s*(?:(?:${INPUT})\\s*(?:,\\s*(?:([\\w$]+)|${PLAIN_PATTERN})\\s*)?,?\\s*)?\\)`,
);
const HIDES_USES = /\b(?:arguments|eval)\b|\[native code\]|\\u/;

const answers = new WeakMap<object, boolean>();

/** False only if the task's handlers cannot get at the steps of their `ctx`. */
export function mayUseSteps(task: object): boolean {
  let answer = answers.get(task);
  if (answer === undefined) {
    answer = handlerTextsOf(task).some(mayBeWorkflow);
    answers.set(task, answer);
  }
  return answer;
}

/** Like {@link mayUseSteps}, for the source text of one function. */
export function mayBeWorkflow(text: string): boolean {
  if (HIDES_USES.test(text)) return true;
  if (ONLY_INPUT.test(text)) return false;
  const [head, name] = PARAMETERS.exec(text) ?? [];
  if (head === undefined) return true;
  if (name === undefined) return false;
  const ctx = `(?<![\\w$])${name.replaceAll("$", "\\$")}(?![\\w$])`;
  const destructured = new RegExp(`\\b(?:const|let)\\s*${PLAIN_PATTERN}\\s*=\\s*${ctx};`, "g");
  const uses = text.slice(head.length).replace(destructured, "");
  return new RegExp(`${ctx}(?!\\s*\\??\\.\\s*${PLAIN_MEMBER})`).test(uses);
}
