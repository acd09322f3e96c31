/**
 * Ambiguous abbreviations of time zones: `BST` is British Summer Time to some and Bangladesh
 * Standard Time to others. Node accepts them, each for one of the zones that may be meant.
 *
 * New schedules that are created through the API are refused with such an abbreviation. Stored and
 * declared ones keep working, with a warning.
 */
import { publish } from "../base/events/events.ts";
import { shown } from "../base/values/options.ts";
import { InvalidScheduleError } from "./schedule-errors.ts";
import type { TimingRecord } from "./timing.ts";

/**
 * The abbreviations that Node accepts but the time-zone database does not have, with the zones that
 * may be meant. Node uses the first one.
 */
const ZONES_BY_ABBREVIATION: Readonly<Record<string, readonly string[]>> = {
  ACT: ["Australia/Darwin", "America/Rio_Branco"],
  AET: ["Australia/Sydney"],
  AGT: ["America/Argentina/Buenos_Aires"],
  ART: ["Africa/Cairo", "America/Argentina/Buenos_Aires"],
  AST: ["America/Anchorage", "America/Halifax", "Asia/Riyadh"],
  BET: ["America/Sao_Paulo"],
  BST: ["Asia/Dhaka", "Europe/London"],
  CAT: ["Africa/Maputo"],
  CNT: ["America/St_Johns"],
  CST: ["America/Chicago", "Asia/Shanghai", "America/Havana"],
  CTT: ["Asia/Shanghai"],
  EAT: ["Africa/Nairobi"],
  ECT: ["Europe/Paris", "America/Guayaquil"],
  IET: ["America/Indiana/Indianapolis"],
  IST: ["Asia/Kolkata", "Europe/Dublin", "Asia/Jerusalem"],
  JST: ["Asia/Tokyo"],
  MIT: ["Pacific/Apia"],
  NET: ["Asia/Yerevan"],
  NST: ["Pacific/Auckland", "America/St_Johns"],
  PLT: ["Asia/Karachi"],
  PNT: ["America/Phoenix"],
  PRT: ["America/Puerto_Rico"],
  PST: ["America/Los_Angeles", "Asia/Manila"],
  SST: ["Pacific/Guadalcanal", "Pacific/Pago_Pago", "Asia/Singapore"],
  VST: ["Asia/Ho_Chi_Minh"],
};

/**
 * Checks the zone of a new timing.
 *
 * @throws InvalidScheduleError (`INVALID_SCHEDULE`) when it is such an abbreviation.
 */
export function refuseAbbreviation(timing: TimingRecord): void {
  const zones = zonesMeantBy(timing);
  if (!zones || !("timeZone" in timing)) return;
  throw new InvalidScheduleError(
    "timeZone",
    `timeZone must be an IANA time zone name, but ${shown(timing.timeZone)} is an ` +
      `abbreviation; use ${zones.map((zone) => `"${zone}"`).join(" or ")}.`,
  );
}

/** Reports which zone is used for the abbreviation in a stored or declared schedule. */
export function reportAbbreviation(schedule: string, timing: TimingRecord): void {
  const zones = zonesMeantBy(timing);
  if (!zones?.[0] || !("timeZone" in timing)) return;
  const { timeZone } = timing;
  publish("etask:schedule:zone-unclear", { schedule, timeZone, taken: zones[0], meant: zones });
}

function zonesMeantBy(timing: TimingRecord): readonly string[] | undefined {
  return "timeZone" in timing ? ZONES_BY_ABBREVIATION[timing.timeZone.toUpperCase()] : undefined;
}
