// The only part of @types/node that the program needs.
declare const process: { env: Record<string, string | undefined> };
