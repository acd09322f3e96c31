/** The order of a list, which is kept in the address. */
import { setQuery } from "../state.ts";

/** Chooses among orders, each with its value in the address and its name. */
export function SortBy({
  orders,
  chosen,
}: {
  readonly orders: readonly (readonly [sort: string, name: string])[];
  readonly chosen: string;
}) {
  return (
    <label>
      Sort by
      <select
        value={chosen}
        onChange={({ currentTarget: { value } }) => setQuery({ sort: value, order: undefined })}
      >
        {orders.map(([sort, name]) => (
          <option key={sort} value={sort}>
            {name}
          </option>
        ))}
      </select>
    </label>
  );
}
