import { Refusal } from "../../scripts/setup.mjs";

/** The numbers that an option lists, in ascending order. @throws Refusal unless all are valid. */
export function countsOf(option: string, list: string, max: number): readonly number[] {
  const counts = list.split(",").map(Number);
  if (!counts.every((count) => Number.isInteger(count) && count >= 1 && count <= max)) {
    throw new Refusal(`--${option} must list numbers from 1 to ${max}, such as 1,4.`);
  }
  return counts.sort((a, b) => a - b);
}
