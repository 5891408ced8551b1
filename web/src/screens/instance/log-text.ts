// Parses log lines: their time, their level, and the colors that programs set with escape sequences (ECMA-48).

export type Level = "info" | "warning" | "error";

export interface Line {
  /** The line number in the run's stored output, starting at 1. */
  number?: number;
  level: Level;
  /** An ISO 8601 time, or empty if the line has none. */
  time: string;
  text: string;
}

/** Longer lines are truncated to this many characters. */
const maxLength = 16_384;

/** Only this many characters at the start of a line are searched for its level. */
const levelSearchLength = 400;

/** Matches the start of a line from the server, such as "12 2026-01-05T15:09:08Z ". The line number is optional. */
const prefix = /^(?:(\d+) )?(\d{4}-\d\d-\d\dT[\d:.]+Z) ?/;

/** Parses a line from the server, which adds a line number and a time. levelBefore is the previous line's level. */
export function parseLine(line: string, levelBefore: Level = "info"): Line {
  const [start = "", number, time = ""] = prefix.exec(line) ?? [];

  let text = line.slice(start.length);
  if (text.length > maxLength) text = `${text.slice(0, maxLength)}… (truncated; download for the full line)`;

  const head = plainText(text.slice(0, levelSearchLength));
  return { number: number ? Number(number) : undefined, time, text, level: levelOf(head, levelBefore) };
}

// These patterns match the level markers of common log formats: Python, Go, glog, Jupyter, compilers and JSON. A plain
// word, such as "error" in "test error 0.12", isn't a marker.
const errorMarkers = [
  /\b(?:ERROR|FATAL|CRITICAL)\b/,
  /\b[A-Z]\w*(?:Error|Exception)(?::|$)/,
  /(?:^|: )(?:[Ee]rror|[Ff]atal|panic):/,
  /^Traceback /,
  /^\[?[EFC](?:\d{4})? \d/,
  /level\W{1,4}(?:error|fatal)\b/,
  /^Segmentation fault/,
  /^Killed$/,
];
const warningMarkers = [
  /\bWARN(?:ING)?\b/,
  /\b\w*Warning:/,
  /(?:^|: )warning:/,
  /^\[?W(?:\d{4})? \d/,
  /level\W{1,4}warn/,
];
const infoMarkers = [/\b(?:INFO|DEBUG)\b/, /^\[?[ID](?:\d{4})? \d/, /level\W{1,4}(?:info|debug)\b/];

/** Returns the source of a regular expression that matches any of the patterns. */
const anyOf = (patterns: RegExp[]) => patterns.map(({ source }) => source).join("|");

const markers = new RegExp(
  `(?<error>${anyOf(errorMarkers)})|(?<warning>${anyOf(warningMarkers)})|${anyOf(infoMarkers)}`,
);

/**
 * Guesses a line's level from its first marker. An indented line without a marker continues the previous line, as in
 * a stack trace.
 */
function levelOf(text: string, levelBefore: Level): Level {
  const marker = markers.exec(text)?.groups;
  if (!marker) {
    const isContinuation = /^\s+[^\s\d]/.test(text);
    return isContinuation ? levelBefore : "info";
  }

  if (marker.error) return "error";
  if (marker.warning) return "warning";
  return "info";
}

/** A part of a line that has a single style. */
export interface Piece {
  text: string;
  /** CSS classes for the color and weight, such as "c1 bold". */
  style: string;
}

// This matches all escape sequences and control characters. Only control sequences that end in "m" set colors. The
// rest do things like move the cursor or set a title, which make no sense in a log, so they're dropped.
const sequences = new RegExp(
  anyOf([
    /\x1b\[([\d;:]*)([ -/]*[@-~])/, // a control sequence, capturing its parameters and its command
    /\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)/, // an operating system command, such as a window title
    /\x1b[ -/]*[0-~]/, // any other escape sequence
    /[\x00-\x08\x0b-\x1f\x7f]/, // a control character other than tab and newline
  ]),
  "g",
);

/** Splits a line's visible text into pieces that each have one style. */
export function parseColors(line: string): Piece[] {
  const pieces: Piece[] = [];
  const style = { color: "", isBold: false, isDim: false };
  const add = (part: string) => {
    const classes = [style.color, style.isBold && "bold", style.isDim && "dim"].filter(Boolean).join(" ");
    if (part) pieces.push({ text: part, style: classes });
  };

  const text = visiblePart(line);
  let end = 0;
  for (const match of text.matchAll(sequences)) {
    const [sequence, parameters, command] = match;
    add(text.slice(end, match.index));
    end = match.index + sequence.length;
    if (command === "m") applyCodes(style, parameters);
  }
  add(text.slice(end));

  return pieces;
}

/** Returns the part of a line that a terminal would show. Progress bars redraw the line after each carriage return. */
function visiblePart(line: string): string {
  const trimmed = line.replace(/\r+$/, "");
  return trimmed.slice(trimmed.lastIndexOf("\r") + 1);
}

/** The SGR ("select graphic rendition") codes that the log understands. */
const sgr = {
  reset: 0,
  bold: 1,
  dim: 2,
  normalWeight: 22,
  firstColor: 30,
  lastColor: 37,
  extendedColor: 38,
  defaultColor: 39,
  extendedBackground: 48,
  firstBrightColor: 90,
  lastBrightColor: 97,
};

/** Updates style according to the parameters of one SGR sequence, such as "1;31" for bold red. */
function applyCodes(style: { color: string; isBold: boolean; isDim: boolean }, codes: string) {
  const list = codes.split(/[;:]/).map(Number);
  for (let index = 0; index < list.length; index++) {
    const code = list[index];
    if (code === sgr.reset) {
      style.color = "";
      style.isBold = false;
      style.isDim = false;
    } else if (code === sgr.bold) {
      style.isBold = true;
    } else if (code === sgr.dim) {
      style.isDim = true;
    } else if (code === sgr.normalWeight) {
      style.isBold = false;
      style.isDim = false;
    } else if (code === sgr.defaultColor) {
      style.color = "";
    } else if (code >= sgr.firstColor && code <= sgr.lastColor) {
      style.color = `c${code - sgr.firstColor}`;
    } else if (code >= sgr.firstBrightColor && code <= sgr.lastBrightColor) {
      style.color = `c${code - sgr.firstBrightColor}`;
    } else if (code === sgr.extendedColor || code === sgr.extendedBackground) {
      // These colors aren't supported, so skip their arguments: "2;R;G;B", or "5;N" for one of 256 colors.
      const isRgb = list[index + 1] === 2;
      index += isRgb ? 4 : 2;
    }
  }
}

/** Returns a line's visible text without its escape sequences. */
export const plainText = (line: string) => parseColors(line).reduce((text, piece) => text + piece.text, "");

interface MarkedPiece extends Piece {
  isMatch: boolean;
}

/** Splits a line's pieces where search matches start and end. Matching ignores case, and search must be lowercase. */
export function markMatches(pieces: Piece[], search: string): MarkedPiece[] {
  if (!search) return pieces.map((piece) => ({ ...piece, isMatch: false }));

  // Search the whole line, because a match can span several pieces.
  const line = pieces.reduce((all, piece) => all + piece.text, "");
  const matches = findMatches(line.toLowerCase(), search);
  const borders = matches.flatMap(({ start, end }) => [start, end]);
  const isInMatch = (offset: number) => matches.some(({ start, end }) => start <= offset && offset < end);

  // All offsets count from the start of the line.
  const marked: MarkedPiece[] = [];
  let pieceStart = 0;
  for (const { text, style } of pieces) {
    const pieceEnd = pieceStart + text.length;
    const innerBorders = borders.filter((border) => pieceStart < border && border < pieceEnd);

    let from = pieceStart;
    for (const to of [...innerBorders, pieceEnd]) {
      marked.push({ text: line.slice(from, to), style, isMatch: isInMatch(from) });
      from = to;
    }
    pieceStart = pieceEnd;
  }
  return marked;
}

/** Returns the offsets at which search starts and ends in text, from left to right. Matches don't overlap. */
function findMatches(text: string, search: string) {
  const matches: { start: number; end: number }[] = [];
  let start = text.indexOf(search);
  while (start >= 0) {
    const end = start + search.length;
    matches.push({ start, end });
    start = text.indexOf(search, end);
  }
  return matches;
}
