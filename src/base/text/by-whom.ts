type Attribution = { readonly by?: string | undefined; readonly reason?: string | undefined };

/** The end of a message about a pause or a cancel: ` by NAME: REASON`. */
export function byWhom({ by, reason }: Attribution): string {
  return `${by === undefined ? "" : ` by ${by}`}${reason === undefined ? "" : `: ${reason}`}`;
}
