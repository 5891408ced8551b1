// Streams a run's output from the server.
import { api, ApiError, bodyOf, linesOf } from "../../api";
import { type Line, parseLine } from "./log-text";

interface Options {
  instance: string;
  run: string;
  /** Called with new lines, several times per second. */
  onLines: (lines: Line[]) => void;
  /** Called with the error when a request fails, and with undefined when one succeeds. */
  onError: (error: ApiError | undefined) => void;
  /** Reports whether the run can still produce output. */
  isActive: () => boolean;
}

/** Where to resume after a reconnect: the time of the last line, and how many lines with that time were received. */
interface Position {
  time: string;
  count: number;
}

/** How many lines from the end of the log the first request fetches. */
const tailLines = 5000;
const retryDelayMs = 2000;
const batchIntervalMs = 100;

/**
 * Streams a run's output until the run ends. If the connection breaks, the stream resumes after the last line it
 * received. Returns a function that stops the stream.
 */
export function followLog(options: Options): () => void {
  const stop = new AbortController();
  void readWithRetries(options, stop.signal);
  return () => stop.abort();
}

/** Error codes that mean the server couldn't be reached or couldn't answer, and are worth a retry. */
const temporaryErrors = ["unreachable", "unavailable"];

/** The error code for a run that has no container. It isn't shown, because an active run may still get one. */
const noContainer = "conflict";

/** Reads the log and reconnects as needed, until the run has ended, an error is permanent, or signal aborts. */
async function readWithRetries(options: Options, signal: AbortSignal) {
  const seen: Position = { time: "", count: 0 };
  for (;;) {
    let mayHaveUnreadOutput = false;
    try {
      await readOnce(options, signal, seen);
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof ApiError)) throw error;

      if (error.code !== noContainer) {
        options.onError(error);
        if (!temporaryErrors.includes(error.code)) return;
        mayHaveUnreadOutput = true;
      }
    }

    const expectsMore = mayHaveUnreadOutput || options.isActive();
    if (!expectsMore) return;

    await new Promise((resolve) => setTimeout(resolve, retryDelayMs));
    if (signal.aborted) return;
  }
}

/** Streams the log over one connection, starting at seen. It updates seen as lines arrive. */
async function readOnce({ instance, run, onLines, onError }: Options, signal: AbortSignal, seen: Position) {
  const range = seen.time ? { since: seen.time } : { tail: tailLines };
  const query = { run, follow: true, timestamps: true, line_numbers: true, ...range };
  const body = await bodyOf(
    api.GET("/berth/v1/instances/{id}/logs", { params: { path: { id: instance }, query }, parseAs: "stream", signal }),
  );
  onError(undefined);

  // After a reconnect, the server resends every line that has the same time as the last one received. acceptIfNew
  // rejects those duplicates, and records each new line in seen.
  let duplicatesLeft = seen.count;
  const acceptIfNew = ({ time }: Line) => {
    if (time === seen.time && duplicatesLeft > 0) {
      duplicatesLeft--;
      return false;
    }

    duplicatesLeft = 0;
    seen.count = time === seen.time ? seen.count + 1 : 1;
    seen.time = time || seen.time;
    return true;
  };

  // A line can inherit the level of the one before it, as in a stack trace.
  let previous: Line | undefined;
  const parse = (text: string) => {
    previous = parseLine(text, previous?.level);
    return previous;
  };

  const batch = batched(onLines);
  try {
    for await (const texts of linesOf(body)) {
      const lines = texts.map(parse);
      batch.add(lines.filter(acceptIfNew));
    }
  } finally {
    batch.flush();
  }
}

/** Buffers lines, so that a program with a lot of output updates the page at most ten times per second. */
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

      // If output arrives faster than it can be shown, keep only the newest lines.
      if (waiting.length > 2 * tailLines) waiting = waiting.slice(-tailLines);
      timer ??= setTimeout(flush, batchIntervalMs);
    },
  };
}
