// For `node --import`: `Date.now()` stands still while code runs without an `await`.
//
// A worker checks that a start is in time, and then calls the handler at once. On a busy machine
// the system may suspend the process in between, and the handler would then read a later time.
const realNow = Date.now;
let held;

Date.now = () => {
  if (held === undefined) {
    held = realNow();
    queueMicrotask(() => {
      held = undefined;
    });
  }
  return held;
};
