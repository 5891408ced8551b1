// The lines of a log in blocks. Only the last block changes, so that the page draws only a few lines again.
import { type Level, type Line, plainText } from "./log-text";

export interface Block {
  /** The place of the first line among all lines that the page has received. Places never change. */
  first: number;
  lines: Line[];
}

const blockSize = 200;
const maxBlocks = 50; // while the reader is at the end
const maxUnreadBlocks = 150; // while the reader has scrolled up, the visible lines must stay

/** Returns the blocks with new lines at the end. Old blocks are dropped. */
export function append(blocks: Block[], lines: Line[], isAtEnd: boolean): Block[] {
  const next = [...blocks];
  let at = 0;
  const last = next.at(-1);
  if (last && last.lines.length < blockSize) {
    at = blockSize - last.lines.length;
    next[next.length - 1] = { first: last.first, lines: [...last.lines, ...lines.slice(0, at)] };
  }
  for (; at < lines.length; at += blockSize) {
    const before = next.at(-1);
    next.push({ first: before ? before.first + before.lines.length : 0, lines: lines.slice(at, at + blockSize) });
  }
  return next.slice(isAtEnd ? -maxBlocks : -maxUnreadBlocks);
}

/** Counts the lines of each level. */
export function countLevels(blocks: Block[]): Record<Level, number> {
  const counts = { info: 0, warning: 0, error: 0 };
  for (const { lines } of blocks) for (const { level } of lines) counts[level]++;
  return counts;
}

/** Returns the places of the lines that contain a text, and have the level unless the level is empty. Upper and lower case are the same. */
export function findMatches(blocks: Block[], search: string, level = ""): number[] {
  if (!search) return [];
  const text = search.toLowerCase();
  const isMatch = (line: Line) => (!level || line.level === level) && plainText(line.text).toLowerCase().includes(text);
  return blocks.flatMap(({ first, lines }) => lines.flatMap((line, at) => (isMatch(line) ? [first + at] : [])));
}
