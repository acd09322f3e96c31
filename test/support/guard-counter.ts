/**
 * Notes which guards refuse commits, and removes guards for scripts/guards.mjs. The compiled
 * modules call it, once scripts/guards/sites.mjs has marked them.
 */
import type { MemoryStorage } from "../../src/store/memory/memory-storage.ts";
import type { Guard, guardHolds, Part } from "../../src/store/part.ts";

class GuardCounter {
  /** The sites that have built each guard: several, if one builder calls another. */
  readonly #sites = new WeakMap<Guard, readonly string[]>();
  #refusals = new Set<string>();
  #removed: readonly string[] = [];

  /** Begins a test, whose commits ignore the guards of the sites in `removed`. */
  begin(removed: readonly string[] = []): void {
    this.#refusals = new Set();
    this.#removed = removed;
  }

  /** The different refusals of the test; see scripts/guards/refusals.mjs. */
  end(): string[][][] {
    const refusals = [...this.#refusals].map((text) => JSON.parse(text));
    this.begin();
    return refusals;
  }

  /** Returns copies, because one guard may pass through several sites. */
  mark(site: string, built: Guard | Guard[] | undefined): unknown {
    if (Array.isArray(built)) return built.map((guard) => this.mark(site, guard));
    if (built === undefined) return undefined;
    const copy = { ...built };
    this.#sites.set(copy, [...this.#sitesOf(built), site]);
    return copy;
  }

  /** Counts the refusals of every memory storage. */
  watch({ prototype }: typeof MemoryStorage, holds: typeof guardHolds): void {
    const { commit } = prototype;
    const counter = this;
    prototype.commit = function (sent) {
      const parts = counter.withoutRemoved(sent);
      const failed = parts.map(({ guards }) =>
        guards.filter((guard) => !holds(guard, this.get(guard.key))),
      );
      const results = commit.call(this, parts);
      for (const guards of failed) counter.noteRefusal(guards);
      return results;
    };
  }

  /** The parts as they would be built without the removed sites. */
  withoutRemoved(parts: readonly Part[]): readonly Part[] {
    if (this.#removed.length === 0) return parts;
    const stays = (guard: Guard) => !this.#sitesOf(guard).some((s) => this.#removed.includes(s));
    return parts.map((part) => ({ ...part, guards: part.guards.filter(stays) }));
  }

  /** Notes the guards of a part that did not hold, if there are any. */
  noteRefusal(failed: readonly Guard[]): void {
    if (failed.length === 0) return;
    const sites = new Set(failed.map((guard) => JSON.stringify(this.#sitesOf(guard))));
    this.#refusals.add(`[${[...sites].sort()}]`);
  }

  #sitesOf(guard: Guard): readonly string[] {
    return this.#sites.get(guard) ?? [];
  }
}

/** The marked modules find the counter here. Test files may load this module a second time. */
const shared = globalThis as { guardCounter?: GuardCounter };
shared.guardCounter ??= new GuardCounter();

export const guardCounter = shared.guardCounter;
