// The client for the API of the server that served this page.
import createClient from "openapi-fetch";
import { withAdvice } from "./format";
import type { Problem } from "./model";
import type { paths } from "./native.gen";
import { sessionEnded } from "./session";

/** A failed request. The message says what happened and what to do about it. */
export class ApiError extends Error {
  constructor(
    message: string,
    readonly code: string,
    /** What is wrong with each invalid field of the request, by field name. */
    readonly fields: Record<string, string> = {},
    /** The command that the message suggests. */
    readonly command?: string,
  ) {
    super(message);
  }
}

const retryDelaysMs = [200, 1000];

/**
 * Sends a request. A GET that gets no response is retried twice, because browsers cancel requests when the
 * computer's network changes, for example when a local container starts.
 */
export async function send(request: Request): Promise<Response> {
  for (const delay of retryDelaysMs) {
    try {
      return await fetch(request.clone());
    } catch (cause) {
      if (request.method !== "GET" || request.signal.aborted) throw cause;
      await new Promise((resolve) => setTimeout(resolve, delay));
    }
  }

  return fetch(request);
}

// The server expects lists in the query as ?by=day,user.
const client = createClient<paths>({ fetch: send, querySerializer: { array: { style: "form", explode: false } } });

/** Typed requests, such as api.GET("/berth/v1/instances/{id}", { params: { path: { id } } }). */
export const api = { GET: client.GET, POST: client.POST, PUT: client.PUT, PATCH: client.PATCH, DELETE: client.DELETE };

interface ApiResult<T> {
  data?: T;
  error?: unknown;
  response: Response;
}

/** Waits for a response and returns its body. Throws an ApiError if the request fails. */
export async function bodyOf<T>(request: Promise<ApiResult<T>>): Promise<NonNullable<T>> {
  let result: ApiResult<T>;
  try {
    result = await request;
  } catch (cause) {
    throw unreachable(cause);
  }

  if (!result.response.ok) throw problemError(result.response.status, result.error);
  return result.data as NonNullable<T>;
}

/**
 * Streams a text response as batches of complete lines, without their newlines. The body is undefined for an
 * empty response. Throws an ApiError if the connection breaks.
 */
export async function* linesOf(body: ReadableStream<Uint8Array<ArrayBuffer>> | undefined): AsyncGenerator<string[]> {
  if (!body) return;

  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let partialLine = "";
  while (true) {
    const chunk = await reader.read().catch((cause) => Promise.reject(unreachable(cause)));
    if (chunk.done) break;

    const lines = (partialLine + chunk.value).split("\n");
    partialLine = lines.pop()!;
    yield lines;
  }

  if (partialLine) yield [partialLine];
}

/** Converts a network failure to an ApiError. The error of an aborted request is returned unchanged. */
function unreachable(cause: unknown) {
  if (cause instanceof DOMException && cause.name === "AbortError") return cause;
  return new ApiError("Can't reach the server.\nCheck your connection and that berthd is running.", "unreachable");
}

/** Converts an error response to an ApiError. A 401 also sends the user to the sign-in screen. */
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

/** The query parameters that select one page of a list. */
export interface PageQuery {
  cursor?: string;
  limit: number;
}

/** Reads all pages of a list. */
export async function listAll<T>(readPage: (page: PageQuery) => Promise<ApiResult<Page<T>>>): Promise<T[]> {
  const items: T[] = [];
  let cursor: string | undefined;
  do {
    const page = await bodyOf(readPage({ cursor, limit: 500 }));
    items.push(...page.items);
    cursor = page.next_cursor || undefined;
  } while (cursor);

  return items;
}

/**
 * Uploads a body of any size and reports progress as a fraction from 0 to 1. The signal cancels the upload.
 * Rejects with an ApiError if the upload fails or is canceled.
 */
export function upload(
  path: string,
  body: Blob,
  onProgress: (fraction: number) => void,
  signal: AbortSignal,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest(); // fetch can't report upload progress
    request.open("PUT", path);

    request.upload.onprogress = ({ loaded, total }) => onProgress(total ? loaded / total : 0);
    request.onload = () => {
      if (request.status < 300) {
        resolve();
        return;
      }
      const problem = parseProblem(request.responseText);
      reject(problemError(request.status, problem));
    };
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
