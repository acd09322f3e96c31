export const LISTED = {};
