import { defineTask } from "../../../src/index.ts";

class Entity {
  get orders(): string[] {
    throw new Error("A getter was called.");
  }
}

export class User {
  id = 7;
  get isBlocked(): boolean {
    throw new Error("A getter was called.");
  }
}

Object.setPrototypeOf(User.prototype, Entity.prototype);

export const isolated = defineTask({
  name: "getters.isolated",
  isolate: "thread",
  run: () => new User(),
});

export const parent = defineTask({
  name: "getters.parent",
  run: (_: undefined, ctx) => ctx.run(isolated, undefined),
});
