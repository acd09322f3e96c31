/**
 * Ambiguous abbreviations of time zones: `BST` is British Summer Time to some and Bangladesh
 * Standard Time to others. Node accepts them, each for one of the zones that may be meant.
 *
 * New schedules that are created through the API are refused with such an abbreviation. Stored and
 * declared ones keep working, with a warning. A `RhythmRecord` is the part of a schedule that says
 * when it runs, and has a `timeZone` if it is a cron expression.
 */
import { publish } from "../base/events/events.ts";
import { shown } from "../base/values/options.ts";
import type { RhythmRecord } from "./rhythm.ts";
import { InvalidScheduleError } from "./schedule-errors.ts";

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
 * Checks the zone of a new rhythm.
 *
 * @throws InvalidScheduleError (`INVALID_SCHEDULE`) when it is such an abbreviation.
 */
export function refuseAbbreviation(rhythm: RhythmRecord): void {
  const zones = zonesMeantBy(rhythm);
  if (!zones || !("timeZone" in rhythm)) return;
  throw new InvalidScheduleError(
    "timeZone",
    `timeZone must be an IANA time zone name, but ${shown(rhythm.timeZone)} is an ` +
      `abbreviation; use ${zones.map((zone) => `"${zone}"`).join(" or ")}.`,
  );
}

/** Reports which zone is used for the abbreviation in a stored or declared schedule. */
export function reportAbbreviation(schedule: string, rhythm: RhythmRecord): void {
  const zones = zonesMeantBy(rhythm);
  if (!zones?.[0] || !("timeZone" in rhythm)) return;
  const { timeZone } = rhythm;
  publish("etask:schedule:zone-unclear", { schedule, timeZone, taken: zones[0], meant: zones });
}

function zonesMeantBy(rhythm: RhythmRecord): readonly string[] | undefined {
  return "timeZone" in rhythm ? ZONES_BY_ABBREVIATION[rhythm.timeZone.toUpperCase()] : undefined;
}
