/**
 * What the users of events and digests have asked and were told, and what their handlers have seen.
 * Notes are plain JSON. Their times are monotonic, and shared by all processes.
 */

/** The data of an event. `n` names the send, and is the same in its repeats. */
export interface News {
  readonly n: number;
  readonly tag: string;
  /** Whether it also cancels the tag's reminders, and starts another one. */
  readonly cancels: boolean;
}

/** A workflow that an event may reach. It waits until it is closed, after all sends. */
export interface Target {
  readonly name: string;
  /** Events signal a listener, and cancel a reminder. */
  readonly role: "listener" | "reminder";
  readonly tag: string;
}

/** An item of a digest. */
export interface Item {
  readonly n: number;
  readonly key: string;
  /** Whether the lists of its key run one after another. */
  readonly isOrdered: boolean;
}

/** What a call asks for. */
export type Wish =
  | { readonly op: "send"; readonly news: News }
  | { readonly op: "add"; readonly item: Item }
  | { readonly op: "enqueue"; readonly target: Target };

/** `partial`: a send has stopped halfway. Any failed call may have had an effect. */
export type Outcome = "confirmed" | "rolled back" | "partial" | "failed";

/** One call of a digest's handler, or of its `onFailed`. */
export interface ListRun {
  readonly kind: "list";
  readonly id: string;
  readonly at: number;
  readonly items: readonly Item[];
  readonly idempotencyKey?: string;
}

/** One entry. A call whose process has died has no answer. */
export type Note =
  | { kind: "call"; call: string; at: number; wish: Wish; inTransaction: boolean }
  | { kind: "answer"; call: string; at: number; outcome: Outcome; list?: string | undefined }
  /** A workflow is about to start this child, or replays that. */
  | { kind: "child"; at: number; target: Target }
  | { kind: "running"; at: number; target: Target }
  /** `heard` has the sends whose signals it has read, in all rounds. */
  | { kind: "closed"; id: string; target: Target; heard: readonly number[] }
  /** It has failed, because too many of its workers have died. */
  | { kind: "lost"; target: Target }
  | { kind: "receipt"; id: string; n: number }
  | ListRun;

/** When a list is due. */
export const DIGEST = { size: 4, waitMs: 1_500 } as const;

/** The reminder that a send starts after its cancel. */
export function reminderOf({ n, tag }: News): Target {
  return { name: `reminder of send ${n}`, role: "reminder", tag };
}

/** One try of a wish. Without an answer, it lasts for ever. */
export interface Try {
  readonly wish: Wish;
  readonly from: number;
  readonly until: number;
  readonly inTransaction: boolean;
  readonly outcome: Outcome;
  /** The id of the handle that an item has got, unless it had `tx`. */
  readonly list: string | undefined;
}

/** The notes of one kind. */
export function notesOf<Kind extends Note["kind"]>(notes: readonly Note[], kind: Kind) {
  return notes.filter((note): note is Extract<Note, { kind: Kind }> => note.kind === kind);
}

/** All calls, each with its answer. */
export function triesIn(notes: readonly Note[]): Try[] {
  const answers = new Map(notesOf(notes, "answer").map((answer) => [answer.call, answer]));
  return notesOf(notes, "call").map(({ call, at: from, wish, inTransaction }) => {
    const { at: until = Infinity, outcome = "failed", list } = answers.get(call) ?? {};
    return { wish, from, until, inTransaction, outcome, list };
  });
}

/** When the tries of one wish have taken effect, as far as their callers know. */
export interface Effect {
  /** Not before this time. It is infinite if each try was rolled back. */
  readonly from: number;
  /** Not after this time. It is infinite unless a try was confirmed. */
  readonly until: number;
}

/** The effect of a wish and its repeats. */
export function effectOf(tries: readonly Try[]): Effect {
  const possible = tries.filter(({ outcome }) => outcome !== "rolled back");
  const confirmed = tries.filter(({ outcome }) => outcome === "confirmed");
  return {
    from: Math.min(...possible.map(({ from }) => from)),
    until: Math.min(...confirmed.map(({ until }) => until)),
  };
}
