/** When the passing of time lets a handler leave out an open sleep or wait (D1, D8 and D9). */
import { type Call, isWithin, type Point, type Recorded } from "./call.ts";
import type { Version } from "./changes.ts";

/** A pause that only open sleeps and waits can have caused. */
interface Hold {
  readonly version: Version;
  readonly waits: readonly Recorded[];
}

/** The open sleeps and waits of one workflow, as far as its pauses concern them. */
export class OpenWaits {
  /** For each wait, the texts of the handlers that were paused while they left it out. */
  readonly #pausedTexts = new Map<string, Set<Call["text"]>>();
  #hold: Hold | undefined;

  /** Other code may take the workflow elsewhere, or pause it for another reason. */
  called({ version }: Call): void {
    if (this.#hold?.version !== version) this.#hold = undefined;
  }

  /** A divergence has paused a call, and not for the lack of a `ctx.since`. */
  paused(call: Call, waits: readonly Recorded[]): void {
    for (const { statement } of waits) {
      const texts = this.#pausedTexts.get(statement.name) ?? new Set();
      this.#pausedTexts.set(statement.name, texts.add(call.text));
    }
    const hasOtherCause = call.unrequested().length > 0 || call.changedKind() !== undefined;
    const isHold = !hasOtherCause && waits.length > 0 && waits.every(({ endedBy }) => !endedBy);
    this.#hold = isHold ? { version: call.version, waits } : undefined;
  }

  /** The unrequested waits that may pause a call. The clock excuses the others. */
  counting(call: Call, mayGetSignal: boolean): Recorded[] {
    return call.unrequestedWaits().filter((wait) => {
      const { statement, endedBy, until = Number.POSITIVE_INFINITY } = wait;
      if (endedBy || until > call.beganAt) return true;
      if (takesSignal(wait) && (mayGetSignal || wait.text !== call.text)) return true;
      return this.#pausedTexts.get(statement.name)?.has(call.text) === true;
    });
  }

  /** A wait for which this code was paused, and which it still leaves out at this point. */
  held(call: Call, point: Point): Recorded | undefined {
    const { waits = [] } = this.#hold ?? {};
    const isSkipped = (wait: Recorded) =>
      !call.requests.has(wait.statement.name) && isWithin(point, wait.point);
    return waits.every(isSkipped) ? waits[0] : undefined;
  }
}

/** The open waits with a timeout that another handler has begun, and this one leaves out. */
export function waitsOfOtherText(call: Call, point: Point): Recorded[] {
  if (call.unaskedMarkers().length > 0) return [];
  const isOfOther = (wait: Recorded) => takesSignal(wait) && wait.text !== call.text;
  return call
    .unrequestedWaits()
    .filter((wait) => !wait.endedBy && isOfOther(wait) && isWithin(point, wait.point));
}

function takesSignal({ statement }: Recorded): boolean {
  return statement.is === "sleep" && statement.takesSignal === true;
}
