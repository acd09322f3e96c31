/** A protocol whose states are JSON. The name of a step that is a fault begins with "fault". */
export interface Model<State> {
  readonly start: State;
  stepsFrom(state: State): [name: string, next: State][];
  isDone(state: State): boolean;
}

/** Visits every state. Returns their number, and the shortest way to anything that is wrong. */
export function searchModel<State extends { wrong?: string | undefined }>({
  start,
  stepsFrom,
  isDone,
}: Model<State>): { states: number; wrong?: string } {
  const states = [start];
  const ways = [""];
  const known = new Map([[JSON.stringify(states[0]), 0]]);
  /** The states from which a step without a fault leads here. */
  const before: number[][] = [[]];
  for (const [at, state] of states.entries()) {
    if (state.wrong) return { states: states.length, wrong: `${state.wrong}:${ways[at]}` };
    for (const [name, next] of stepsFrom(state)) {
      const key = JSON.stringify(next);
      if (!known.has(key)) {
        known.set(key, states.push(next) - 1);
        ways.push(`${ways[at]}\n${name}`);
        before.push([]);
      }
      if (!name.startsWith("fault")) before[known.get(key) as number]?.push(at);
    }
  }
  const ending = new Set(states.flatMap((state, at) => (isDone(state) ? [at] : [])));
  for (const at of ending) for (const earlier of before[at] ?? []) ending.add(earlier);
  const stuck = states.findIndex((_, at) => !ending.has(at));
  return { states: states.length, ...(stuck >= 0 && { wrong: `it never ends:${ways[stuck]}` }) };
}
