/** The permissions that a user of the dashboard or the HTTP API can be given. */

/** All rights. */
export const RIGHTS: readonly Right[] = [
  ...(["read", "payloads", "enqueue", "cancel", "retry", "edit", "remove"] as const),
  ...(["pause", "configure", "purge", "schedules"] as const),
];

/** A right. `payloads`: see inputs, results, errors and logs. */
export type Right =
  | "read"
  | "payloads"
  | "enqueue"
  | "cancel"
  | "retry"
  | "edit"
  | "remove"
  | "pause"
  | "configure"
  | "purge"
  | "schedules";
