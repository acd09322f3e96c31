import { EtaskError } from "../base/errors.ts";

/** The definition of a schedule is not valid. Nothing was written. */
export class InvalidScheduleError extends EtaskError {
  readonly code = "INVALID_SCHEDULE";
  /** The option that is wrong. */
  readonly option: string;
  /** Position of the wrong field in a cron expression, in characters from 1. */
  readonly position: number | undefined;

  constructor(option: string, message: string, position?: number, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.option = option;
    this.position = position;
  }
}

/** There is no schedule of this name. */
export class ScheduleNotFoundError extends EtaskError {
  readonly code = "SCHEDULE_NOT_FOUND";

  constructor(name: string) {
    super(`There is no schedule ${name}.`);
  }
}

/** A schedule of this name exists already, so it was not created. */
export class ScheduleExistsError extends EtaskError {
  readonly code = "SCHEDULE_EXISTS";

  constructor(name: string) {
    super(`The schedule ${name} already exists; pass { replace: true } to replace it.`);
  }
}

/** Two owners use one name for a schedule, or the schedule kept changing during an update. */
export class ScheduleConflictError extends EtaskError {
  readonly code = "SCHEDULE_CONFLICT";
}
