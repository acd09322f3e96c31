/** Random programs as data, and as text for people. */

import type { MapOptions, TryOptions } from "./api.ts";

/** What a function or a task does. */
export interface Work {
  readonly id: string;
  readonly ms: number;
  /** This many tries throw at their end. */
  readonly fails?: number;
  /** It no longer fails after a manual retry. */
  readonly heals?: true;
  /** It ignores its signal. */
  readonly stubborn?: true;
  /** It first snoozes for so long. */
  readonly snooze?: number;
}

/** How a step is undone. Of chained tasks, the second one has it. */
export interface Undo {
  readonly work: Work;
  readonly retry?: TryOptions["retry"];
  readonly ifUnsure?: true;
}

export type Combinator = "Promise.all" | "Promise.any" | "Promise.allSettled" | "ctx.all";

/** One request of a step. Its promise can be passed around bare. */
export type Leaf = { readonly id: string; readonly name: string; readonly undo?: Undo } & (
  | { readonly kind: "step"; readonly work: Work; readonly options: TryOptions }
  | { readonly kind: "run"; readonly work: Work; readonly options: TryOptions }
  | { readonly kind: "chained"; readonly works: readonly Work[] }
  | { readonly kind: "canvas"; readonly form: Canvas; readonly works: readonly Work[] }
  | { readonly kind: "child"; readonly body: Node; readonly laps?: number }
  | { readonly kind: "map"; readonly works: readonly Work[]; options: Omit<MapOptions, "as"> }
  | ({ readonly kind: "sleep"; readonly ms: number } & Dated)
  | ({ readonly kind: "wait"; readonly signal: string; readonly timeout?: number } & Dated)
);

/** A sleep or wait with a `date` ends then instead, in ms since the workflow's creation. */
export interface Dated {
  readonly date?: number;
}

export type Canvas = "chain" | "group" | "chord";

/** A part of a combinator or a list race: a bare step, or an async helper. */
export type Part = { readonly bare: Leaf } | { readonly helper: Node };

export interface ListRace {
  readonly kind: "ctx.race" | "Promise.race";
  readonly parts: readonly Part[];
  /** After the race, `between` runs, and then this part is awaited. */
  readonly again?: { readonly part: number; readonly between: Node; readonly early: boolean };
}

/** Answers with the text before it, or with an error. */
export interface Answer {
  readonly id: string;
  readonly kind: "answer" | "refuse";
  readonly signal: string;
  /** The wait whose signal it answers; otherwise the last signal of that name. */
  readonly as?: string;
}

export type Node =
  | Leaf
  | Answer
  | ({ readonly id: string } & (
      | { readonly kind: "value" | "throw" }
      | { readonly kind: "plain"; readonly ms: number }
      | { readonly kind: "sequence" | "then"; readonly nodes: readonly Node[] }
      | { readonly kind: "catch" | "finally"; readonly body: Node; readonly handler: Node }
      | { readonly kind: "wrap"; readonly body: Node }
      /** Code that a deploy adds, behind `ctx.since`. */
      | { readonly kind: "since"; readonly body: Node }
      | { readonly kind: Combinator; readonly parts: readonly Part[] }
      | { readonly kind: "branches"; readonly nodes: readonly Node[] }
      | ListRace
    ));

export interface Sending {
  readonly at: number;
  readonly name: string;
  readonly value: string;
  readonly id?: string;
  /** The sender waits for an answer, for so many milliseconds. */
  readonly ask?: number;
}

export interface Program {
  readonly body: Node;
  readonly signals: readonly Sending[];
  /** False: nothing in it depends on time, so neither times nor orders are compared. */
  readonly timed: boolean;
  /** How often the handler runs its body. Each lap but the last returns `again`. */
  readonly laps?: number;
  /** Whether work notes that it has got the id of an earlier step. */
  readonly notesIds?: true;
}

/** The body for one lap: its steps keep their names, but the trace tells the laps apart. */
export function inLap(body: Node, lap: number): Node {
  return JSON.parse(JSON.stringify(body), (key, value) =>
    key === "id" ? `${value}.${lap}` : value,
  );
}

/** An id without its laps. */
export const plainId = (id: string): string => id.replace(/\..*/, "");

const json = (value: unknown) => JSON.stringify(value).replaceAll(/"(\w+)":/g, "$1: ");
const indent = (lines: readonly string[]) => lines.map((line) => `  ${line}`);
const block = (head: string, lines: readonly string[]) => [`${head} {`, ...indent(lines), "}"];

function linesOfPart(part: Part): string[] {
  return "bare" in part ? linesOf(part.bare) : block("async helper", linesOf(part.helper));
}

function linesOf(node: Node): string[] {
  const head = `${node.id}: ${node.kind}`;
  if ("name" in node) {
    const { id, kind: _, name, ...rest } = node;
    const named = name === id ? head : `${head} as ${json(name.slice(0, 30))}`;
    if (node.kind !== "child") return [`${named} ${json(rest)}`];
    return block(`${named} ${json({ laps: node.laps, undo: node.undo })}`, linesOf(node.body));
  }
  if ("nodes" in node) return block(head, node.nodes.flatMap(linesOf));
  if ("handler" in node) {
    return [...block("try", linesOf(node.body)), ...block(head, linesOf(node.handler))];
  }
  if (node.kind === "since") return block(head, linesOf(node.body));
  if ("body" in node) return block(`${head} errors as a cause`, linesOf(node.body));
  if ("signal" in node) return [`${head} ${node.signal} ${node.as ?? ""}`.trim()];
  if (!("parts" in node)) return ["ms" in node ? `${head} wait of ${node.ms} ms` : head];
  const lines = block(head, node.parts.flatMap(linesOfPart));
  if (!("again" in node) || node.again === undefined) return lines;
  const { part, between, early } = node.again;
  const how = early ? ", which has had a .then since before the race" : "";
  return [...lines, ...block("and then", [...linesOf(between), `await part ${part}${how}`])];
}

/** The program as text. */
export function textOf({ body, signals, laps }: Program): string {
  const lines = laps ? block(`${laps} laps`, linesOf(body)) : linesOf(body);
  return [...lines, ...signals.map((one) => `signal ${json(one)}`)].join("\n");
}
