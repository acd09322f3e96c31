/** Describes what a process does by its keys alone, without knowing what they are for. */
import type { Part, Write } from "../../src/store/part.ts";
import type { MomentKind } from "./tactics.ts";

/** Something that a process does, at which a fault can strike. */
export interface Moment {
  readonly kind: MomentKind;
  /** The name of the life. */
  readonly process: string;
  /** The request, as the trace shows it. */
  readonly what: string;
  /** Equal for moments that do the same to different tasks. */
  readonly shape: string;
  /** The topmost tasks that it concerns. */
  readonly tasks: readonly string[];
  /** The words of its keys, among them ids and the names of queues, limits and schedules. */
  readonly words: ReadonlySet<string>;
}

/** The moments of a commit, one for each part. */
export function commitMoments(
  { kind, process, what }: Pick<Moment, "kind" | "process" | "what">,
  parts: readonly Part[],
): Moment[] {
  return parts.map(({ writes }) => {
    const shape = [...new Set(writes.map(shapeOf))].sort().join(" ");
    return { kind, process, what, shape, ...subjectsIn(writes.map(({ key }) => key)) };
  });
}

/** The moment of a read that begins at `key`. After a refusal, it decides what follows. */
export function readMoment(
  process: string,
  what: string,
  key: string,
  wasRefused: boolean,
): Moment {
  const role = process.replace(/[\d.]+$/, "");
  const shape = `${role} ${familyOf(key)} ${wasRefused}`;
  return { kind: "read", process, what, shape, ...subjectsIn([key]) };
}

/**
 * The moment at which a handler begins or outlives its attempt. `how` tells handlers apart that do
 * different things.
 */
export function handlerMoment(process: string, id: string, how: string): Moment {
  return { kind: "handle", process, what: id, shape: how, ...subjectsIn([`task/${id}#`]) };
}

function shapeOf(write: Write): string {
  const family = familyOf(write.key);
  if (write.op !== "put") return `-${family}`;
  if (!write.key.endsWith("#state")) return `+${family}`;
  // Its value and the names of its fields tell a retry from a rescue, a sleep or an undo.
  const text = Buffer.from(write.value).toString();
  const { state, ...others } = JSON.parse(text) as { readonly state?: string };
  return `+${family}=${state}(${Object.keys(others).sort()})`;
}

/** Such as `ready`, `task#state`, `task/#state` for a child, or `task@#state` for a tick. */
function familyOf(key: string): string {
  const [, first = "", path = "", record = ""] = /^([^/#]*)\/?([^#]*)(#[a-z]*)?/.exec(key) ?? [];
  const origin = first === "task" ? (/[/@]/.exec(path)?.[0] ?? "") : "";
  return first + origin + record;
}

function subjectsIn(keys: readonly string[]): Pick<Moment, "tasks" | "words"> {
  const tasks = new Set(keys.flatMap((key) => /^(?:task|log)\/([^/#~]+)/.exec(key)?.[1] ?? []));
  return { tasks: [...tasks], words: new Set(keys.flatMap((key) => key.split(/[^\w.]+/))) };
}
