/**
 * Builds and parses the ids of workers. An id is 16 random hexadecimal digits, after the worker's
 * name if the user has given it one, as in `media-1.4f5c0d2be1a87c36`. So everything that records
 * the id also shows the name: logs, attempts, `etask tasks why`, and the records of lost workers.
 */

const NAMED = /^(.+)\.[0-9a-f]{16}$/;

/** The id of a worker; `random` has 16 hexadecimal digits. */
export function workerIdOf(name: string | undefined, random: string): string {
  return name === undefined ? random : `${name}.${random}`;
}

/** The name in a worker's id; `undefined` if nobody has given it one. */
export function nameInId(worker: string): string | undefined {
  return NAMED.exec(worker)?.[1];
}

/** Where a worker is, for sentences such as "Attempt 1 runs on media-1". */
export function locationText(worker: Readonly<{ id: string; host: string; pid: number }>): string {
  const { id, host, pid } = worker;
  const name = nameInId(id);
  return name === undefined ? `${host} (process ${pid})` : `${name} (${host}, process ${pid})`;
}
