import type { App } from "../../../src/app/app.ts";
import { type CollectedDefinition, type CollectOptions, collected } from "../../../src/index.ts";

export interface Note {
  readonly user: string;
  readonly n: number;
  readonly tenant?: string;
  readonly text?: string;
}

export const MINUTE_MS = 60_000;

export const note = (n: number, more: Partial<Note> = {}): Note => ({ user: "ann", n, ...more });
export const range = (length: number): number[] => Array.from({ length }, (_, n) => n);
export const numbersIn = (notes: unknown): number[] => (notes as Note[]).map(({ n }) => n);

/** A task that collects notes by user for ten minutes, and returns their numbers. */
export function digest(
  definition: Partial<CollectedDefinition<Note>> = {},
  options: Partial<CollectOptions<Note>> = {},
) {
  return collected<Note, number[]>(
    { name: "notify", ...definition },
    { key: ({ user }) => user, wait: "10m", ...options },
    (notes) => numbersIn(notes),
  );
}

/** The numbers in each stored list, by the lists' first numbers. */
export async function storedLists(app: App): Promise<number[][]> {
  const { items } = await app.tasks.list({ name: "notify" });
  return items.map(({ input }) => numbersIn(input)).sort(([a = 0], [b = 0]) => a - b);
}
