// The output of a run, as it arrives.
import { api, ApiError, bodyOf, linesOf } from "../../api";
import { type Line, parseLine } from "./log-text";

interface Options {
  instance: string;
  run: string;
  /** Gets new lines a few times per second. */
  onLines: (lines: Line[]) => void;
  onError: (error: ApiError | undefined) => void;
  /** Whether more output can come. */
  isActive: () => boolean;
}

/** The number of lines that are read at the beginning. */
const firstLines = 5000;

/**
 * Reads the output of a run until the run has ended. After a broken connection, the stream continues after
 * the last line. Returns a function that stops the stream.
 */
export function followLog(options: Options): () => void {
  const stop = new AbortController();
  void repeat(options, stop.signal);
  return () => stop.abort();
}

/** Codes of errors after which the page asks again. */
const temporaryErrors = ["unreachable", "unavailable", "conflict"];

async function repeat(options: Options, signal: AbortSignal) {
  const seen = { time: "", count: 0 }; // the time of the last line, and the number of lines with this time
  for (;;) {
    let code: string | undefined;
    try {
      await readOnce(options, signal, seen);
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof ApiError)) throw error;
      code = error.code;
      if (code !== "conflict") options.onError(error);
      if (!temporaryErrors.includes(code)) return;
    }
    const isComplete = code === undefined || code === "conflict"; // a conflict: the run has no container yet
    if (isComplete && !options.isActive()) return;
    await new Promise((resolve) => setTimeout(resolve, 2000));
    if (signal.aborted) return;
  }
}

async function readOnce({ instance, run, onLines, onError }: Options, signal: AbortSignal, seen: { time: string; count: number }) {
  const part = seen.time ? { since: seen.time } : { tail: firstLines };
  const query = { run, follow: true, timestamps: true, line_numbers: true, ...part };
  const body = await bodyOf(
    api.GET("/berth/v1/instances/{id}/logs", { params: { path: { id: instance }, query }, parseAs: "stream", signal }),
  );
  onError(undefined);
  // After a reconnection, the server sends all lines with the time of the last line again. isNew skips those that were shown.
  let repeated = seen.count;
  const isNew = ({ time }: Line) => {
    if (time === seen.time && repeated > 0) {
      repeated--;
      return false;
    }
    repeated = 0;
    seen.count = time === seen.time ? seen.count + 1 : 1;
    seen.time = time || seen.time;
    return true;
  };
  let last: Line | undefined;
  const parse = (text: string) => (last = parseLine(text, last?.level));
  const batch = batched(onLines);
  try {
    for await (const lines of linesOf(body)) batch.add(lines.map(parse).filter(isNew));
  } finally {
    batch.flush();
  }
}

/** Collects lines, so that a program with much output changes the page only ten times per second. */
function batched(onLines: (lines: Line[]) => void) {
  let waiting: Line[] = [];
  let timer: ReturnType<typeof setTimeout> | undefined;
  const flush = () => {
    clearTimeout(timer);
    timer = undefined;
    if (waiting.length) onLines(waiting);
    waiting = [];
  };
  return {
    flush,
    add(lines: Line[]) {
      for (const line of lines) waiting.push(line);
      if (waiting.length > 2 * firstLines) waiting = waiting.slice(-firstLines);
      timer ??= setTimeout(flush, 100);
    },
  };
}
