/**
 * The permissions of the dashboard. For each request, the server calls the application's
 * `authorize` function, `visitorOf` normalizes its result to a set of rights, and `requireRight`
 * checks the right that the request needs.
 */
import type { IncomingMessage } from "node:http";
import { InvalidOptionsError } from "../base/errors.ts";
import { shown } from "../base/values/options.ts";
import { RIGHTS, type Right } from "../client/contract.ts";
import { Forbidden } from "./refusal.ts";

/** A user with rights. */
export interface Access {
  readonly rights: "all" | readonly Right[];
  /** The user's name, which is recorded wherever etask records who did something. */
  readonly user?: string | undefined;
}

/**
 * Returns the rights of whoever sent a request: all, or a list; `false` means none. A
 * `Response` is sent instead of an answer, such as a redirect to a sign-in page. `own` is the
 * request as the server gave it to the dashboard, with what its middleware added.
 */
export type Authorize<Own = OwnRequest> = (
  request: Request,
  own: Own,
) => Granted | Response | false | Promise<Granted | Response | false>;

/** What servers usually add to a request. Name the type of your server to get all of it. */
export type OwnRequest = IncomingMessage & { readonly user?: unknown };

/** An answer of {@link Authorize} that grants access. */
export type Granted = Access | Access["rights"];

/** The normalized result of {@link Authorize}. */
export interface Visitor {
  readonly rights: ReadonlySet<Right>;
  readonly user: string | undefined;
}

/**
 * Normalizes the result of `authorize`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) when that result has none of the allowed forms.
 */
export function visitorOf(granted: Granted | false): Visitor {
  if (granted === false) return { rights: new Set(), user: undefined };
  const isOnlyRights = typeof granted === "string" || Array.isArray(granted);
  const { rights, user } = isOnlyRights
    ? { rights: granted, user: undefined }
    : (granted as Access);
  if (rights === "all") return { rights: new Set(RIGHTS), user };
  const isValid = Array.isArray(rights) && rights.every((right) => RIGHTS.includes(right));
  if (isValid) return { rights: new Set(rights), user };
  const got = Array.isArray(rights)
    ? `the unknown right ${shown(rights.find((right) => !RIGHTS.includes(right)))}`
    : shown(granted);
  throw new InvalidOptionsError(
    `authorize must return "all", a list of rights (${RIGHTS.join(", ")}), { rights, ` +
      `user }, false or a Response; got ${got}.`,
  );
}

/** @throws Forbidden unless the visitor has this right. */
export function requireRight({ rights }: Visitor, right: Right): void {
  if (!rights.has(right)) throw new Forbidden(`You need the right "${right}" for this.`);
}
