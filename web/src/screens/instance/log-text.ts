// Lines of a log as pieces of text with colours. Programs mark colours by escape sequences (ECMA-48).

export type Level = "info" | "warning" | "error";

export interface Line {
  /** The number in the stored output of the run, from 1. */
  number?: number;
  level: Level;
  /** A time in ISO 8601, or an empty text. */
  time: string;
  text: string;
}

/** The longest shown line, in characters. */
const maxLength = 16_384;

const prefix = /^(?:(\d+) )?(\d{4}-\d\d-\d\dT[\d:.]+Z) ?/;

/** Splits the number and the time, which the server writes before each line, from the text. */
export function parseLine(line: string, levelBefore: Level = "info"): Line {
  const [start = "", number, time = ""] = prefix.exec(line) ?? [];
  const whole = line.slice(start.length);
  const text = whole.length > maxLength ? `${whole.slice(0, maxLength)}… (truncated; download for the full line)` : whole;
  return { number: number ? Number(number) : undefined, time, text, level: levelOf(plainText(text.slice(0, 400)), levelBefore) };
}

/** The marks of the usual log formats: Python, Go, glog, Jupyter, compilers, JSON. A word such as "error" in "test error 0.12" is no mark. */
const marks = new RegExp(
  [
    String.raw`(?<error>\b(?:ERROR|FATAL|CRITICAL)\b|\b[A-Z]\w*(?:Error|Exception)(?::|$)|(?:^|: )(?:[Ee]rror|[Ff]atal|panic):|^Traceback |^\[?[EFC](?:\d{4})? \d|level\W{1,4}(?:error|fatal)\b|^Segmentation fault|^Killed$)`,
    String.raw`(?<warning>\bWARN(?:ING)?\b|\b\w*Warning:|(?:^|: )warning:|^\[?W(?:\d{4})? \d|level\W{1,4}warn)`,
    String.raw`\b(?:INFO|DEBUG)\b|^\[?[ID](?:\d{4})? \d|level\W{1,4}(?:info|debug)\b`,
  ].join("|"),
);

/** Guesses the level from the first mark in a line. An indented line without a mark continues the line before, as in a stack trace. */
function levelOf(text: string, before: Level): Level {
  const mark = marks.exec(text)?.groups;
  if (!mark) return /^\s+[^\s\d]/.test(text) ? before : "info";
  return mark.error ? "error" : mark.warning ? "warning" : "info";
}

export interface Piece {
  text: string;
  /** Classes for the colour and weight, such as "c1 bold". */
  style: string;
}

// A sequence of colours ends with m. All other sequences move the cursor or set a title, which means nothing in a log.
const sequences = /\x1b\[([\d;:]*)([ -/]*[@-~])|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|\x1b[ -/]*[0-~]|[\x00-\x08\x0b-\x1f\x7f]/g;

/** Returns the visible text of a line in pieces of one style each. */
export function parseColours(line: string): Piece[] {
  const pieces: Piece[] = [];
  const style = { colour: "", isBold: false, isDim: false };
  let end = 0;
  const text = visiblePart(line);
  const add = (part: string) => {
    const classes = [style.colour, style.isBold && "bold", style.isDim && "dim"].filter(Boolean).join(" ");
    if (part) pieces.push({ text: part, style: classes });
  };
  for (const match of text.matchAll(sequences)) {
    add(text.slice(end, match.index));
    end = match.index + match[0].length;
    if (match[2] === "m") applyCodes(style, match[1]);
  }
  add(text.slice(end));
  return pieces;
}

/** Returns what a terminal shows of a line: progress bars write the line again after each carriage return. */
function visiblePart(line: string): string {
  const trimmed = line.replace(/\r+$/, "");
  return trimmed.slice(trimmed.lastIndexOf("\r") + 1);
}

function applyCodes(style: { colour: string; isBold: boolean; isDim: boolean }, codes: string) {
  const list = codes.split(/[;:]/).map(Number);
  for (let at = 0; at < list.length; at++) {
    const code = list[at];
    if (code === 0) Object.assign(style, { colour: "", isBold: false, isDim: false });
    else if (code === 1) style.isBold = true;
    else if (code === 2) style.isDim = true;
    else if (code === 22) style.isBold = style.isDim = false;
    else if (code === 39) style.colour = "";
    else if (code >= 30 && code <= 37) style.colour = `c${code - 30}`;
    else if (code >= 90 && code <= 97) style.colour = `c${code - 90}`;
    else if (code === 38 || code === 48) at += list[at + 1] === 2 ? 4 : 2; // one of 256 colours, or red, green and blue
  }
}

/** Returns the text of a line without colours, such as for a search. */
export const plainText = (line: string) => parseColours(line).reduce((text, piece) => text + piece.text, "");

interface MarkedPiece extends Piece {
  isMatch: boolean;
}

/** Splits the pieces of a line where the matches of a search begin and end. Upper and lower case are the same. */
export function markMatches(pieces: Piece[], search: string): MarkedPiece[] {
  if (!search) return pieces.map((piece) => ({ ...piece, isMatch: false }));
  const text = pieces.reduce((all, piece) => all + piece.text, "").toLowerCase();
  const borders: number[] = [];
  for (let at = text.indexOf(search); at >= 0; at = text.indexOf(search, at + search.length)) borders.push(at, at + search.length);
  const marked: MarkedPiece[] = [];
  let start = 0; // of the piece in the line
  for (const { text: part, style } of pieces) {
    const cuts = [0, ...borders.map((border) => border - start).filter((cut) => cut > 0 && cut < part.length), part.length];
    for (let i = 1; i < cuts.length; i++) {
      const before = borders.filter((border) => border <= start + cuts[i - 1]).length;
      marked.push({ text: part.slice(cuts[i - 1], cuts[i]), style, isMatch: before % 2 === 1 });
    }
    start += part.length;
  }
  return marked;
}
