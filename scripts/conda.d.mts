/** The folder with all `programs`, which are installed from conda-forge if missing. */
export function findInConda(
  name: string,
  programs?: readonly string[],
  packages?: readonly string[],
): Promise<string>;
