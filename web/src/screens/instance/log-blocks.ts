// Groups log lines into blocks. Only the last block ever changes, so new output re-renders just a few lines.
import { type Level, type Line, plainText } from "./log-text";

export interface Block {
  /** The index of the block's first line among all lines received. It stays the same when old blocks are dropped. */
  first: number;
  lines: Line[];
}

const blockSize = 200;
/** How many blocks are kept while the log is scrolled to the end. */
const maxBlocks = 50;
/** How many blocks are kept while the user has scrolled up. It's higher so that the visible lines don't disappear. */
const maxBlocksScrolledUp = 150;

/** Returns blocks with lines added at the end, and the oldest blocks dropped if there are too many. */
export function append(blocks: Block[], lines: Line[], isAtEnd: boolean): Block[] {
  const next = [...blocks];

  // Fill up the last block first.
  let taken = 0;
  const last = next.at(-1);
  if (last && last.lines.length < blockSize) {
    taken = blockSize - last.lines.length;
    next[next.length - 1] = { first: last.first, lines: [...last.lines, ...lines.slice(0, taken)] };
  }

  for (; taken < lines.length; taken += blockSize) {
    const previous = next.at(-1);
    const first = previous ? previous.first + previous.lines.length : 0;
    next.push({ first, lines: lines.slice(taken, taken + blockSize) });
  }

  return next.slice(isAtEnd ? -maxBlocks : -maxBlocksScrolledUp);
}

/** Counts the lines at each level. */
export function countLevels(blocks: Block[]): Record<Level, number> {
  const counts = { info: 0, warning: 0, error: 0 };
  for (const { lines } of blocks) {
    for (const { level } of lines) counts[level]++;
  }
  return counts;
}

/** Returns the indexes of the lines that contain search, ignoring case. If level is set, other levels are skipped. */
export function findMatches(blocks: Block[], search: string, level = ""): number[] {
  if (!search) return [];

  const text = search.toLowerCase();
  const matches: number[] = [];
  for (const { first, lines } of blocks) {
    for (const [index, line] of lines.entries()) {
      if (level && line.level !== level) continue;
      if (plainText(line.text).toLowerCase().includes(text)) matches.push(first + index);
    }
  }
  return matches;
}
