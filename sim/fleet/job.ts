/** The input of every task but `rollout`, which takes a list of them. */
export interface Job {
  /** Unique in its world. Methods return it. */
  readonly serial: number;
  /** The node that it names, unless it has labels. Limits count for this name in both cases. */
  readonly node: string;
  readonly labels?: Readonly<Record<string, string>>;
  /** How long the work or the reboot takes. */
  readonly ms: number;
  /** The method ignores its signal; a reboot kills its agent. */
  readonly isRough: boolean;
  /** The work throws. */
  readonly fails: boolean;
  /** The node stays down after the reboot. */
  readonly breaksNode: boolean;
  /** How long the reboot may take. */
  readonly withinMs: number;
}
