/**
 * Signals all processes of a program's POSIX session, and waits for their end.
 *
 * `timeout` and a shell with job control move their children to other process groups of the same
 * session. Signals go to whole groups, so that they also reach a child that is being forked.
 * Without a process table, as on macOS, only the program's own group is known.
 *
 * The kernel does not reuse the id of a session while it has a member. So a session that was found
 * empty is never signalled again.
 */
import type { ChildProcess } from "node:child_process";
import { type Clock, unfakedClock } from "../../base/time/clock.ts";
import {
  HAS_PROCESS_TABLE,
  hasRecentProcess,
  type LiveProcess,
  pipeAt,
  processesOf,
} from "./process-table.ts";

const POLL_MS_MIN = 2;
const POLL_MS_MAX = 250;

/**
 * Shell script that finds the other process groups of `$session` in `/proc`, and kills them. It
 * splits each `stat` file after the process's name, so that `$3` is the group and `$4` the session.
 * It starts no program, and repeats its search until it finds no new group.
 */
const KILL_OTHER_GROUPS = `
killed=" $session "
for pass in 1 2 3 4 5 6 7 8; do
  before=$killed
  for file in /proc/[0-9]*/stat; do
    stat=
    while read -r line; do stat=$line; done <"$file"
    set -- \${stat##*) }
    [ "$4" = "$session" ] || continue
    kill -s KILL -- "-$3"
    case $killed in *" $3 "*) ;; *) killed="$killed$3 ";; esac
  done
  [ "$killed" != "$before" ] || break
done`;

/** Shell script that kills the session `$session`, for when this process is dead. */
export const KILL_SESSION: string = `kill -s KILL -- "-$session"${HAS_PROCESS_TABLE ? KILL_OTHER_GROUPS : ""}`;

/** The session of a process that was started with `detached`. */
export class ProcessSession {
  readonly #leader: ChildProcess;
  readonly #id: number;
  readonly #clock: Clock;
  #isEmpty = false;
  #isKilled = false;

  constructor(leader: ChildProcess, clock: Clock) {
    this.#leader = leader;
    this.#id = leader.pid as number;
    this.#clock = clock;
  }

  /** Quickly guesses whether the session has processes. It may count a zombie, or miss one. */
  seemsInUse(): boolean {
    return !this.#isEmpty && (signalGroup(this.#id, 0) || hasRecentProcess(this.#id));
  }

  /** The processes that are still alive. */
  async members(): Promise<readonly LiveProcess[]> {
    if (this.#isEmpty) return [];
    const listed = await processesOf(this.#id);
    if (listed !== undefined && listed.length > 0) return listed;
    // `/proc` may hide a leader that has changed its user.
    const hasLeader = this.#leader.exitCode === null && this.#leader.signalCode === null;
    // Without a table, zombies look alive, so a killed group counts as gone.
    const hasGroup = listed === undefined && !this.#isKilled && signalGroup(this.#id, 0);
    this.#isEmpty = !hasLeader && !hasGroup;
    return this.#isEmpty ? [] : [{ pid: this.#id, group: this.#id, session: this.#id }];
  }

  /**
   * Waits at most `ms` until the session's filters, such as a `tee` behind the program's output,
   * have passed on their data, which is assumed once they all sleep. Returns whether there are any.
   */
  async waitForFilters(programInput: string | undefined, ms: number): Promise<boolean> {
    const deadline = this.#clock.monotonic() + ms;
    const isFilter = ({ pid }: LiveProcess) => {
      const inputPipe = pipeAt(pid, 0);
      return inputPipe !== undefined && inputPipe !== programInput;
    };
    for (let quietScans = 0; ; await sleepInRealTime(POLL_MS_MIN)) {
      const members = await this.members();
      const filters = members.filter(isFilter);
      // A process that has just forked may be about to become a filter, so it counts as busy too.
      const isBusy =
        filters.some(({ activity }) => activity) || members.some((it) => it.activity === "forking");
      quietScans = isBusy ? 0 : quietScans + 1;
      // One filter may wake another that was already scanned.
      const scansNeeded = filters.length > 0 ? 2 : 1;
      if (quietScans >= scansNeeded || this.#clock.monotonic() >= deadline)
        return filters.length > 0;
    }
  }

  /** Sends SIGTERM, and SIGCONT so that stopped processes can handle it. */
  async terminate(): Promise<void> {
    signalGroups(await this.members(), "SIGTERM", "SIGCONT");
  }

  /** Sends SIGKILL: to the leader's group at once, and to all others that are found from now on. */
  async kill(): Promise<void> {
    this.#isKilled = true;
    if (!this.#isEmpty) signalGroup(this.#id, "SIGKILL");
    signalGroups(await this.members(), "SIGKILL");
  }

  /** Waits at most `ms` for the session to be empty. Resolves to the processes that remain. */
  async remainingAfter(ms: number): Promise<readonly LiveProcess[]> {
    const deadline = this.#clock.monotonic() + ms;
    for (let pauseMs = POLL_MS_MIN; ; pauseMs = Math.min(2 * pauseMs, POLL_MS_MAX)) {
      const members = await this.members();
      if (this.#isKilled) signalGroups(members, "SIGKILL");
      const leftMs = deadline - this.#clock.monotonic();
      if (members.length === 0 || leftMs <= 0) return members;
      await sleepInRealTime(Math.min(pauseMs, leftMs));
    }
  }
}

/** Processes run in real time, so they are polled even while a test's clock stands still. */
function sleepInRealTime(ms: number): Promise<void> {
  return new Promise((resolve) => unfakedClock.after(ms, resolve));
}

function signalGroups(members: readonly LiveProcess[], ...signals: NodeJS.Signals[]): void {
  for (const group of new Set(members.map((each) => each.group))) {
    for (const signal of signals) signalGroup(group, signal);
  }
}

function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(-group, signal);
  } catch {
    // The group has just ended, or belongs to another user.
    return false;
  }
}
