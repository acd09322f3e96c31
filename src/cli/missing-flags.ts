import { type MissingOptions, missingText } from "../task/enqueue/missing-options.ts";

/** Says which flags a command without `--app` needs to match the task's definition. */
export function missingFlagsText(name: string, missing: MissingOptions): string {
  const { queue, priority, unique, throttle, debounce, codec } = missing;
  const flags = [
    queue !== undefined && `--queue ${queue}`,
    priority !== undefined && `--priority ${priority}`,
    unique && "--unique KEY (or --no-unique)",
    (throttle ?? debounce) && "--no-unique to do without a key",
    codec && "--allow-plain to store the input unencoded",
  ];
  return `${missingText(name, missing)}. Pass --app FILE, or ${flags.filter(Boolean).join(", ")}.`;
}
