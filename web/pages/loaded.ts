import { signal } from "@preact/signals";

/** The exports of `secondary.ts`, once they are loaded. */
export const secondary = signal<typeof import("./secondary.ts") | "failed" | undefined>(undefined);
