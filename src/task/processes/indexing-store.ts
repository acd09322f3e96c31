/**
 * Keeps the index of tasks (`keys/lane-keys.ts`) in step with the store's layout. The code that
 * builds parts always includes the index's entries, and this wrapper does the rest:
 *
 * - The first commit of a process for a lane also puts the lane into the directory, and so does the
 *   first after the store has lost writes. Other commits for that lane wait for its answer.
 * - compat(data): in a layout without the index, it leaves the entries out, because older
 *   releases would never delete them. For that it relies on a check of the layout for at most
 *   `LAYOUT_VALID_MS`, which an upgrade waits out before it fills the index.
 * - If the layout was raised during a slow commit, or the entries do not fit into a part that is
 *   otherwise full, it writes them in a second commit.
 */
import type { Epoch } from "../../store/epochs.ts";
import { type Deposit, inboxOver, type StoreInbox } from "../../store/inbox.ts";
import {
  COMMIT_PARTS_MAX,
  PART_OPS_MAX,
  partBytes,
  TOGETHER_BYTES_MAX,
} from "../../store/limits.ts";
import { type Part, put, standInFor, type Write } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import type { PartResult, Store } from "../../store/store.ts";
import { META_KEY } from "../keys/keyspace.ts";
import { isByKey, laneKey, parseByKey } from "../keys/lane-keys.ts";
import { readTask } from "../read/task-reader.ts";
import { lanesOf } from "../records/index-entries.ts";
import { indexTask } from "./late-entry.ts";
import type { LayoutMonitor } from "./layout-monitor.ts";

const EMPTY = new Uint8Array();

/** Wraps the store of a process that writes tasks. */
export function indexingStore(store: Store, layout: LayoutMonitor): Store {
  return new IndexingStore(store, layout);
}

class IndexingStore extends PassingStore {
  readonly #layout: LayoutMonitor;
  /** The lanes that are in the directory (`true`), or the commit that puts them there. */
  #lanesOfEpoch = new Map<string, true | Promise<unknown>>();
  #epoch: Epoch | undefined;
  #checkingLayout: Promise<void> | undefined;

  constructor(below: Store, layout: LayoutMonitor) {
    super(below);
    this.#layout = layout;
  }

  override get inbox(): StoreInbox | undefined {
    const { inbox } = this.below;
    if (!inbox) return undefined;
    return inboxOver(inbox, {
      put: (tx, deposits) => inbox.put(tx, deposits.map(withLanes)),
    });
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    const hasLanes = parts.some(namesLanes);
    if (!hasLanes && parts.every(fits)) return this.below.commit(parts);
    const { writesIndex, isStale, error } = this.#layout;
    if (writesIndex) return this.#commitWithLanes(parts);
    if (!isStale || error || parts.every(checksLayout)) return this.#send(parts);
    return this.#checkLayout().then(() => this.commit(parts));
  }

  #checkLayout(): Promise<void> {
    this.#checkingLayout ??= this.#layout.refresh().finally(() => {
      this.#checkingLayout = undefined;
    });
    return this.#checkingLayout;
  }

  get #lanes(): Map<string, true | Promise<unknown>> {
    const epoch = this.epochs?.current;
    if (epoch !== this.#epoch) [this.#epoch, this.#lanesOfEpoch] = [epoch, new Map()];
    return this.#lanesOfEpoch;
  }

  readonly #isUnknown = (lane: string) => this.#lanes.get(lane) !== true;
  readonly #needsLane = (write: Write) => lanesOf(write).some(this.#isUnknown);
  readonly #needsLanes = ({ writes }: Part) => writes.some(this.#needsLane);

  /** The lanes of these parts that may be missing from the directory. */
  #unknownLanes(parts: readonly Part[]): string[] {
    const lanes = new Set(parts.flatMap(({ writes }) => writes.flatMap(lanesOf)));
    return [...lanes].filter(this.#isUnknown);
  }

  #commitWithLanes(parts: readonly Part[]): Promise<PartResult[]> {
    if (!parts.some(this.#needsLanes)) return this.#send(parts);
    const unknown = this.#unknownLanes(parts);
    const lanes = this.#lanes;
    const underWay = unknown.flatMap((lane) => lanes.get(lane) ?? []);
    if (underWay.length > 0) return Promise.all(underWay).then(() => this.commit(parts));
    const bytes = parts.reduce((sum, part) => sum + partBytes(part), 0);
    const hasRoom = parts.length + unknown.length <= COMMIT_PARTS_MAX && bytes < TOGETHER_BYTES_MAX;
    const sent = hasRoom
      ? this.#send(parts, unknown)
      : this.#putLanes(unknown).then(() => this.#send(parts));
    const noted = sent.then(
      () => unknown.map((lane) => lanes.set(lane, true)),
      () => unknown.map((lane) => lanes.delete(lane)),
    );
    for (const lane of unknown) lanes.set(lane, noted);
    return sent;
  }

  #putLanes(lanes: readonly string[]): Promise<unknown> {
    return Promise.all(lanes.map((lane) => this.below.commit([lanePart(lane)])));
  }

  #send(parts: readonly Part[], lanes?: readonly string[]): Promise<PartResult[]> {
    const { writesIndex } = this.#layout;
    const epoch = this.epochs?.current;
    const isWhole = writesIndex ? fits : fitsWithoutIndex;
    const sent = parts.every(isWhole)
      ? parts
      : parts.map((part) => (isWhole(part) ? part : withoutEntries(part)));
    const all = lanes ? [...sent, ...lanes.map(lanePart)] : sent;
    return this.below.commit(all).then((allResults) => {
      const results = all === sent ? allResults : allResults.slice(0, sent.length);
      const isSettled = writesIndex
        ? sent === parts && epoch === this.epochs?.current
        : !this.#layout.writesIndex && !this.#layout.isStale;
      if (isSettled) return results;
      // The parts are stored, so the caller must not get an error for what follows.
      const answer = () => results;
      return this.#catchUp(parts, sent, results).then(answer, answer);
    });
  }

  /** Writes what the index still lacks of these parts. */
  async #catchUp(parts: readonly Part[], sent: readonly Part[], results: readonly PartResult[]) {
    const { writesIndex, isStale } = this.#layout;
    if (!writesIndex && isStale && !parts.every(checksLayout)) await this.#checkLayout();
    if (!this.#layout.writesIndex) return;
    await this.#putLanes(this.#unknownLanes(parts));
    const late = parts
      .filter((part, index) => results[index]?.applied && sent[index] !== part)
      .flatMap(({ writes }) => writes.filter(({ key }) => isByKey(key)));
    await Promise.all(late.map((write) => this.#writeLate(write)));
  }

  /** A task may have changed again, so its own entry follows from what is stored now. */
  async #writeLate(write: Write): Promise<void> {
    const id = write.op === "put" ? parseByKey(write.key)?.id : undefined;
    if (id === undefined || id.startsWith("#")) {
      await this.below.commit([{ guards: [], writes: [write] }]);
    } else await indexTask(this.below, await readTask(this.below, id));
  }
}

/**
 * A user's transaction commits at an unknown time, perhaps after an upgrade or a restore. So a
 * deposit has its entries and lanes in every layout.
 */
function withLanes(deposit: Deposit): Deposit {
  const lanes = deposit.others
    .flatMap(lanesOf)
    .map((lane) => ({ key: laneKey(lane), value: EMPTY }));
  return { ...deposit, others: [...deposit.others, ...lanes] };
}

/** The part that puts a lane into the directory. */
export function lanePart(lane: string): Part {
  return { guards: [], writes: [put(laneKey(lane), EMPTY)] };
}

function namesLanes({ writes }: Part): boolean {
  return writes.some(namesLane);
}

function namesLane(write: Write): boolean {
  return lanesOf(write).length > 0;
}

/** Whether the part applies only in the layout that its process knows; see `LayoutMonitor`. */
function checksLayout({ guards }: Part): boolean {
  return guards.some(({ key }) => key === META_KEY);
}

function fits({ isMerged, writes }: Pick<Part, "isMerged" | "writes">): boolean {
  return isMerged || writes.length <= PART_OPS_MAX;
}

function fitsWithoutIndex(part: Part): boolean {
  return fits(part) && !part.writes.some(isEntryPut);
}

function isEntryPut({ op, key }: Write): boolean {
  return op === "put" && isByKey(key);
}

/** Deletions stay if they fit: a process that knows of an upgrade may have written the entry. */
function withoutEntries(part: Part): Part {
  const writes = part.writes.filter((write) => !isEntryPut(write));
  const kept = fits({ ...part, writes }) ? writes : writes.filter(({ key }) => !isByKey(key));
  return standInFor(part, kept);
}
