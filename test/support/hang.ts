/**
 * The one limit on real time in tests: what takes longer hangs. It says nothing about speed,
 * because on a busy machine anything may take ten times as long as it should.
 */
export const HANG_MS = 300_000;
