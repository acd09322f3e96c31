/** With either of these, a change is recorded with its task; see `app.tasks.actions`. */
export interface ActionOptions {
  /** The person or program that acts, in up to 100 characters. */
  readonly by?: string | undefined;
  /** Why, in up to 500 characters. */
  readonly reason?: string | undefined;
}
