/** What each small example says at its end. */
export const SAYS: Readonly<Record<string, RegExp>> = {
  "recovery.ts": /^shipped with ch_81; charges: 1$/,
  "renamed-step.ts": /^shipped to Ben$/,
  "loop.ts": /^3 mails, ready after 3 polls$/,
  "bullmq.ts": /^order 7 is shipped; charges: 1$/,
  "run-again.ts": /^100 payouts to 100 people$/,
  "social.ts": /^published: Hello, world; slots in use: 1$/,
  "failure.ts": /^cancel: requested, then cancelled$/,
  "isolation.ts": /^78498 primes, and worker [0-9a-f]+ still works$/,
  "derive.ts": /^3 articles$/,
  "http.ts": /^charged once, receipt r-1$/,
  "command.ts": /^forever: cancelled$/,
  "limits.ts": /^At most ([1-9]|10) started in any second$/,
  "photos.ts": /^20000 photos, 1 scheduled, 1 failed$/,
  "wiki.ts": /^revision 3 indexed, html complete, pdf failed$/,
  "saas.ts": /^3 notes in one mail; acme's dunning is cancelled, globex's goes on$/,
  "idle.ts": /^all disks are scrubbed, in 1, 1, 1 attempts$/,
  "schedule.ts": /^3 ticks, each once$/,
  "first-program.ts": /^Hello, world!$/,
  "class-task.ts": /^the order costs 134$/,
  "bulk.ts": /^1000 results, the last one is "user 999 knows"$/,
  "follow.ts": /^all 3 files are copied$/,
};

/** Node's options for an example. The one that counts starts must not depend on the load. */
export function nodeOptionsOf(name: string): string[] {
  return name === "limits.ts" ? ["--import", new URL("steady-time.mjs", import.meta.url).href] : [];
}
