/** Chooses what users want. Few ids and keys exist, so calls often meet. */
import type { Chance } from "../engine/chance.ts";
import { NAMES, type Order } from "./tasks.ts";

/** What a series of calls is about. */
export interface Topic {
  readonly tenant: string;
  readonly name: (typeof NAMES)[number];
  /** Its id or key. Some users forget to make the tenant part of it. */
  readonly subject: string;
  /** The ids that its calls have returned. */
  readonly ids: string[];
}

/** How an order is given. */
interface Entrance {
  readonly hasTypes: boolean;
  readonly isSql?: boolean;
  readonly isDirect?: boolean;
}

/** The orders of one world. */
export class Orders {
  readonly #chance: Chance;
  readonly #tenants: readonly string[];
  readonly #names: readonly Topic["name"][];

  constructor(chance: Chance, tenants: readonly string[]) {
    this.#chance = chance;
    this.#tenants = tenants;
    this.#names = [chance.pick(NAMES), chance.pick(NAMES), chance.pick(NAMES)];
  }

  topic(): Topic {
    const chance = this.#chance;
    const [tenant, name] = [chance.pick(this.#tenants), chance.pick(this.#names)];
    return { tenant, name, subject: `${name}-${chance.happens(0.4) ? "all" : tenant}`, ids: [] };
  }

  next({ tenant, name, subject, ids }: Topic, { hasTypes, isSql, isDirect }: Entrance): Order {
    const chance = this.#chance;
    const hasClaim = name !== "plain" && name !== "listener";
    const id = ids.length > 0 ? chance.pick(ids) : hasClaim ? undefined : subject;
    if (id !== undefined && chance.happens(ids.length > 0 ? 0.5 : 0.2)) {
      if (isDirect && chance.happens(0.15)) return { op: "remove", tenant, id };
      return {
        op: chance.happens(name === "listener" ? 0.8 : 0.3) ? "signal" : "cancel",
        tenant,
        id,
      };
    }
    const byName = [[tenant], [tenant], [tenant], [tenant, "source:web"], undefined];
    const start = {
      tenant,
      name,
      hasType: hasTypes,
      tags: hasTypes ? [tenant] : chance.pick(byName),
    };
    if (hasClaim) return { op: "enqueue", ...start, key: subject };
    if (name === "listener" && (hasTypes || isSql) && chance.happens(0.7)) {
      return { op: "signalOrStart", ...start, id: subject };
    }
    return { op: "enqueue", ...start, id: chance.happens(0.7) ? subject : undefined };
  }
}
