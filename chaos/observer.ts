/**
 * A service called by workers that tolerates no more calls than the limits of its callers permit.
 * It knows nothing of the queue and counts what really happens: a fourth concurrent call for a key
 * is refused and reported, and so are too many starts within a period.
 *
 * Calls of workers that were considered dead do not count: a frozen one knows nothing, and one that
 * was cut off reports it when it learns of it. The same holds for agents, whose methods call the
 * service for as long as they run: a task may have one such call at a time.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import type { Finding } from "../sim/oracle/finding.ts";
import { systemClock } from "../src/base/time/clock.ts";
import { CALL_LIMIT, type Call } from "./actors/calls.ts";

/** Tolerance for overlapping calls: the end of one may be seen a moment late. */
const OVERLAP_MS = 100;
/** Time between a worker's reading of its clock and the first line of a handler. */
const BEGIN_MS = 50;

/** A call as the service has seen it. */
export interface Heard extends Call {
  /** Its process was considered dead. */
  lost: boolean;
  /** Another call of its task was active, because one of the two processes was considered dead. */
  beside: boolean;
}

/** Counts calls and reports those that break a limit. */
export class Observer implements AsyncDisposable {
  readonly #server: Server;
  readonly #isFrozen: (process: string) => boolean;
  readonly #open = new Set<Heard>();
  readonly #calls: Call[] = [];
  readonly #methods: Heard[] = [];
  readonly #findings: Finding[] = [];

  /** `isFrozen`: whether a process is frozen, or was a moment ago. */
  constructor(isFrozen: (process: string) => boolean) {
    this.#isFrozen = isFrozen;
    this.#server = createServer((request, response) => void this.#answer(request, response));
  }

  /** Listens on loopback; resolves to the address. */
  async listen(): Promise<string> {
    await new Promise<void>((resolve) => this.#server.listen(0, "127.0.0.1", resolve));
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Number of calls from workers. */
  get calls(): number {
    return this.#calls.length;
  }

  /** The calls of agents' methods. */
  get methods(): readonly Heard[] {
    return this.#methods;
  }

  /** The violations, given that clocks differed by up to `skewMs`. */
  findings(skewMs: number): readonly Finding[] {
    const { count, perMs } = CALL_LIMIT.starts;
    const starts = this.#calls.map(({ startedAt }) => startedAt).sort((a, b) => a - b);
    const close = starts.filter((start, index) => {
      const before = starts[index - count];
      return before !== undefined && start - before < perMs - skewMs - BEGIN_MS;
    });
    const what = `${close.length} starts came when ${count} had come within ${perMs} ms`;
    const many: Finding = { invariant: "W10", revision: 0, subject: "calls", what };
    return close.length === 0 ? this.#findings : [...this.#findings, many];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { searchParams } = new URL(request.url ?? "", "http://localhost");
    const call = JSON.parse(searchParams.get("call") ?? "{}") as Call;
    if (request.method === "DELETE") {
      for (const each of this.#open) if (each.process === call.process) each.lost = true;
      response.end();
      return;
    }
    const open: Heard = { ...call, lost: false, beside: false };
    this.#open.add(open);
    if (call.method) this.#methods.push(open);
    else this.#calls.push(call);
    response.once("close", () => this.#open.delete(open));
    if (this.#for(call).length > mostOf(call)) await systemClock.sleep(OVERLAP_MS);
    const others = this.#tooMany(call);
    open.beside = this.#for(call).length > mostOf(call);
    if (others && this.#open.has(open)) {
      const what = `it is one too many for ${call.key}, beside ${others}`;
      const invariant = call.method ? "A1" : "W8";
      this.#findings.push({ invariant, revision: call.fence, subject: call.id, what });
      response.writeHead(429).end();
      return;
    }
    await systemClock.sleep(call.ms);
    this.#open.delete(open);
    response.end();
  }

  #for({ key }: Call): readonly Heard[] {
    return [...this.#open].filter((each) => each.key === key);
  }

  /** A description of the calls for a key if there are too many. */
  #tooMany(call: Call): string | undefined {
    const all = this.#for(call);
    // Within one process, a task must never have two methods at once.
    const own = call.method ? all.filter(({ process }) => process === call.process) : [];
    const counted = all.filter(({ lost, process }) => !lost && !this.#isFrozen(process));
    const many = [own, counted].find(({ length }) => length > mostOf(call));
    return many?.map(({ id, process, fence }) => `${id} in ${process} (${fence})`).join(", ");
  }
}

function mostOf({ method }: Call): number {
  return method ? 1 : CALL_LIMIT.running;
}
