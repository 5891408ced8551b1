// Requests to the API of the server that has sent this page.
import createClient from "openapi-fetch";
import { withAdvice } from "./format";
import type { Problem } from "./model";
import type { paths } from "./native.gen";
import { sessionEnded } from "./session";

/** An answer that is no success. The message says what happened and what to do. */
export class ApiError extends Error {
  constructor(
    message: string,
    readonly code: string,
    readonly fields: Record<string, string> = {},
    /** The command that the message suggests. */
    readonly command?: string,
  ) {
    super(message);
  }
}

/**
 * Sends a request. A read without an answer is repeated twice: browsers cancel requests when the network of their
 * computer changes, for example when a container starts there.
 */
export async function send(request: Request): Promise<Response> {
  for (const pause of [200, 1000]) {
    try {
      return await fetch(request.clone());
    } catch (cause) {
      if (request.method !== "GET" || request.signal.aborted) throw cause;
      await new Promise((resolve) => setTimeout(resolve, pause));
    }
  }
  return fetch(request);
}

// The server expects lists in the query as ?by=day,user.
const client = createClient<paths>({ fetch: send, querySerializer: { array: { style: "form", explode: false } } });

/** Typed requests, such as api.GET("/berth/v1/instances/{id}", { params: { path: { id } } }). */
export const api = { GET: client.GET, POST: client.POST, PUT: client.PUT, PATCH: client.PATCH, DELETE: client.DELETE };

interface Answer<T> {
  data?: T;
  error?: unknown;
  response: Response;
}

/** Waits for an answer and returns the body. Errors are of type ApiError. */
export async function bodyOf<T>(request: Promise<Answer<T>>): Promise<NonNullable<T>> {
  let answer: Answer<T>;
  try {
    answer = await request;
  } catch (cause) {
    throw unreachable(cause);
  }
  if (!answer.response.ok) throw problemError(answer.response.status, answer.error);
  return answer.data as NonNullable<T>;
}

/**
 * Reads a text from the server in parts of whole lines, without the line ends. An empty text has no body.
 * If the connection breaks, the error is an ApiError.
 */
export async function* linesOf(body: ReadableStream<Uint8Array<ArrayBuffer>> | undefined): AsyncGenerator<string[]> {
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  const read = () => reader?.read().catch((cause) => Promise.reject(unreachable(cause)));
  let rest = "";
  for (let part = await read(); part && !part.done; part = await read()) {
    const lines = (rest + part.value).split("\n");
    rest = lines.pop()!;
    yield lines;
  }
  if (rest) yield [rest];
}

function unreachable(cause: unknown) {
  if (cause instanceof DOMException && cause.name === "AbortError") return cause;
  return new ApiError("Can't reach the server.\nCheck your connection and that berthd is running.", "unreachable");
}

function problemError(status: number, body: unknown) {
  const problem = (body ?? {}) as Partial<Problem>;
  if (status === 401) sessionEnded(problem.detail);
  const message = withAdvice({ ...problem, message: problem.detail }) || `Request failed (HTTP ${status})`;
  return new ApiError(message, problem.code ?? "", problem.fields, problem.command);
}

interface Page<T> {
  items: T[];
  next_cursor: string;
}

/** The part of a query that chooses a page of a list. */
export interface PageQuery {
  cursor?: string;
  limit: number;
}

/** Reads all pages of a list. */
export async function listAll<T>(readPage: (page: PageQuery) => Promise<Answer<Page<T>>>): Promise<T[]> {
  const all: T[] = [];
  let cursor: string | undefined;
  do {
    const page = await bodyOf(readPage({ cursor, limit: 500 }));
    all.push(...page.items);
    cursor = page.next_cursor || undefined;
  } while (cursor);
  return all;
}

/**
 * Sends a body of any size and reports the progress from 0 to 1. The signal stops the request. All errors
 * are of type ApiError.
 */
export function upload(path: string, body: Blob, onProgress: (fraction: number) => void, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest(); // fetch reports no progress
    request.open("PUT", path);
    request.upload.onprogress = ({ loaded, total }) => onProgress(total ? loaded / total : 0);
    request.onload = () => (request.status < 300 ? resolve() : reject(problemError(request.status, parseProblem(request.responseText))));
    request.onerror = () => reject(unreachable(undefined));
    request.onabort = () => reject(new ApiError("Upload canceled", "canceled"));
    signal.addEventListener("abort", () => request.abort());
    request.send(body);
  });
}

function parseProblem(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}
