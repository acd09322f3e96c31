export function findRedis(): Promise<{ readonly file: string; readonly env: NodeJS.ProcessEnv }>;
