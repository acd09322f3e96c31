// See ../listed.mjs.
export const LISTED = {
  "broker/moves/adopt.ts buildAdoption: keyPresent(cancelKey)": {
    why: "The request to cancel an attempt is deleted only once the task's state has changed.",
    with: ["broker/moves/adopt.ts buildAdoption: stateAsRead(task)"],
  },
  "broker/moves/rescue.ts rescuePart: keyPresent(cancelKey)": {
    why: "The request to cancel an attempt is deleted only once the task's state has changed.",
    with: ["broker/moves/task-rescue.ts #decide: stateAsRead(read)"],
  },
};
