// Formats values for display. An unknown value appears as "–", never as 0. The Go package internal/words does the
// same for the server and the CLI.

const unknown = "–";

// Amounts of money, in micro-USD.
const cent = 10_000;
const dollar = 1_000_000;

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
const dayMs = 24 * hourMs;

const isKnown = (value: number | null | undefined): value is number =>
  value !== undefined && value !== null && Number.isFinite(value);

const dollars = (micro: number, digits: number) =>
  (micro / dollar).toLocaleString("en-US", {
    style: "currency",
    currency: "USD",
    minimumFractionDigits: digits,
    maximumFractionDigits: digits,
  });

/** Formats an amount in micro-USD, such as "$6.44" or "$0.0047". Amounts of $1,000 or more have no cents. */
export function money(micro: number | null | undefined): string {
  if (!isKnown(micro)) return unknown;
  if (micro > 0 && micro < cent) return exactMoney(Number(micro.toPrecision(2)));

  // $999.995 rounds up to $1,000.
  const showCents = Math.abs(micro) < 1000 * dollar - cent / 2;
  return dollars(micro, showCents ? 2 : 0);
}

/** Formats a configured price with all of its digits, such as "$0.125". It keeps at least two decimals. */
export const exactMoney = (micro: number) => dollars(micro, 6).replace(/0{1,4}$/, "");

/** Formats an amount with cents however large it is, such as "$12,904.18". Use it for amounts that tick up live. */
export const cents = (micro: number | null | undefined) => (isKnown(micro) ? dollars(micro, 2) : unknown);

/** Formats a forecast with at most three significant digits, such as "$4.20", "$71" or "$25,900". */
export function roughMoney(micro: number | null | undefined): string {
  if (!isKnown(micro) || Math.abs(micro) < 10 * dollar) return money(micro);
  return dollars(Number(micro.toPrecision(3)), 0);
}

/** Formats a price, such as "$2.80/h". */
export const hourly = (micro: number | null | undefined) => (isKnown(micro) ? `${money(micro)}/h` : unknown);

/** Formats a size in MiB, such as "1.5 GiB". */
export const size = (mib: number | null | undefined) => (isKnown(mib) ? bytes(mib * 2 ** 20) : unknown);

const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** Returns the index in units of the largest unit that fits into a byte count. */
function unitOf(count: number): number {
  const index = units.findLastIndex((_, power) => count >= 1024 ** power);
  return index < 0 ? 0 : index;
}

/** Converts part to the unit in which whole is displayed, rounded to one decimal. Both are in bytes. */
function inUnitOf(whole: number, part: number): number {
  const scaled = part / 1024 ** unitOf(whole);
  return Math.round(scaled * 10) / 10;
}

/** Formats a size in bytes with at most one decimal, such as "12 KiB". */
export function bytes(count: number | null | undefined): string {
  if (!isKnown(count)) return unknown;
  return `${inUnitOf(count, count)} ${units[unitOf(count)]}`;
}

/** Formats a part of a size in the unit of the whole, both in bytes, such as "3.5 of 16 GiB". */
export const partOf = (part: number | undefined, whole: number, separator = " of ") =>
  `${isKnown(part) ? inUnitOf(whole, part) : unknown}${separator}${bytes(whole)}`;

/** Formats MiB as the value of a flag, such as "13GiB". */
export const flagSize = (mib: number) => (mib % 1024 ? `${mib}MiB` : `${mib / 1024}GiB`);

/** Formats a fraction from 0 to 1 as a percentage, such as "42%". */
export const percent = (fraction: number | null | undefined) =>
  isKnown(fraction) ? `${Math.round(fraction * 100)}%` : unknown;

/** Formats thousandths of a core, such as "1.5". */
export const cores = (milli: number | null | undefined) => (isKnown(milli) ? short(milli / 1000) : unknown);

/** Formats the CPUs of a run. Zero is "auto": the run gets a share of its node that's proportional to its GPUs. */
export function runCores(milli: number | undefined): string {
  const amount = milli ? cores(milli) : "auto";
  const unit = milli === 1000 ? "CPU" : "CPUs";
  return `${amount} ${unit}`;
}

/** Formats a run's memory. Zero is "auto", as in runCores. */
export const runMemory = (mib: number | undefined) => (mib ? size(mib) : "auto memory");

/** Formats a measured value with its unit, such as "250 W". */
export const withUnit = (value: number | null | undefined, unit: string) =>
  isKnown(value) ? `${short(value)} ${unit}` : unknown;

/** Rounds and formats a number. Numbers below 10 keep one decimal. */
export function short(value: number): string {
  const rounded = value < 10 ? Math.round(value * 10) / 10 : Math.round(value);
  return rounded.toLocaleString("en-US");
}

/** Formats a number of things, such as "1 GPU" or "3 GPUs". */
export const count = (number: number, one: string, many = `${one}s`) =>
  `${number.toLocaleString("en-US")} ${number === 1 ? one : many}`;

/** Joins words, such as "anna, bob, and carl". */
export const listOf = (words: string[]) => new Intl.ListFormat("en-US").format(words);

/** Returns the everyday name of a GPU type, such as "H100" for "NVIDIA H100 80GB HBM3". */
export function gpuName(type: string | undefined): string {
  const withoutBrand = (type ?? "").replace(/^(NVIDIA |Tesla |GeForce )+/i, "");
  const model = withoutBrand.replace(/[ -](SXM\d?|PCIe|HBM\w+|\d+GB)\b/gi, "");
  return model || "GPU";
}

/** Formats a duration in milliseconds, such as "40s", "2h18m" or "3d". */
export function span(ms: number): string {
  if (!isKnown(ms)) return unknown;
  if (ms < minuteMs) return `${Math.max(0, Math.floor(ms / 1000))}s`;

  const minutes = Math.floor(ms / minuteMs);
  if (minutes < 60) return `${minutes}m`;
  if (minutes >= 48 * 60) return `${Math.round(minutes / (24 * 60))}d`;
  if (minutes % 60 === 0) return `${minutes / 60}h`;
  return `${Math.floor(minutes / 60)}h${minutes % 60}m`;
}

/** Formats a total in milliseconds, such as "2h18m" or "250h". It never uses days, because prices are per hour. */
export const hours = (ms: number) => (ms < 10 * hourMs ? span(ms) : `${Math.round(ms / hourMs)}h`);

/** An API timestamp, milliseconds since the epoch, or a Date. All times are shown in the browser's time zone. */
type Moment = string | number | Date | null | undefined;

function formatTime(at: Moment, format: (date: Date) => string): string {
  const date = new Date(at ?? NaN);
  return Number.isNaN(date.getTime()) ? unknown : format(date);
}

const twoDigits = (number: number) => String(number).padStart(2, "0");
const midnight = (date: Date) => new Date(date).setHours(0, 0, 0, 0);
const weekdayName = (date: Date) => date.toDateString().slice(0, 3);
const monthName = (date: Date) => date.toDateString().slice(4, 7); // toDateString returns "Wed Dec 22 2027"

/** Formats the time of day, such as "16:05". */
export const clock = (at: Moment) =>
  formatTime(at, (date) => `${twoDigits(date.getHours())}:${twoDigits(date.getMinutes())}`);

/** Formats a day, such as "Dec 22". */
export const day = (at: Moment) => formatTime(at, (date) => `${monthName(date)} ${date.getDate()}`);

/**
 * Formats a time the way people say it: "16:05" today, "Wed 09:00" within six days, "Dec 22 09:00" within 300 days,
 * and otherwise "Dec 22, 2025".
 */
export const when = (at: Moment, now = Date.now()) =>
  formatTime(at, (date) => {
    const today = midnight(new Date(now));
    const daysAway = Math.abs(Math.round((midnight(date) - today) / dayMs));

    if (daysAway === 0) return clock(date);
    if (daysAway <= 6) return `${weekdayName(date)} ${clock(date)}`;
    if (daysAway > 300) return `${day(date)}, ${date.getFullYear()}`;
    return `${day(date)} ${clock(date)}`;
  });

/** Formats a time as its distance from now, such as "5m ago" or "in 2h". */
export function relative(time: string | undefined, now: number): string {
  const at = Date.parse(time ?? "");
  if (!Number.isFinite(at)) return unknown;
  return at <= now ? `${span(now - at)} ago` : `in ${span(at - now)}`;
}

/** Formats an exact time, such as "Dec 21 15:04:05". */
export const absolute = (at: Moment) =>
  formatTime(at, (date) => `${day(date)} ${clock(date)}:${twoDigits(date.getSeconds())}`);

const utcTimestamp = /(\d{4}-\d\d-\d\d) (\d\d:\d\d(?::\d\d)?) UTC/g;

/** Converts the times in a server message to the browser's time zone. */
export const inLocalTime = (message = "") =>
  message.replace(utcTimestamp, (_, date, time) => absolute(`${date}T${time}Z`));

/**
 * Formats a server message with its advice on a second line. The element that shows it needs a `white-space` that
 * keeps line breaks.
 */
export const withAdvice = ({ message, cause, advice }: { message?: string; cause?: string; advice?: string }) =>
  inLocalTime(cause && advice ? `${cause}\n${advice}` : message);

/**
 * Reports whether a line is a single berth command with no shell syntax. Advice from a node can contain anything,
 * so it needs this check before it's offered as a command.
 */
export const isPlainCommand = (line = "") => /^berth [\w ./:=-]+$/.test(line);

/**
 * Normalizes the commas in a number that the user typed. A comma separates thousands in "1,000", but is the
 * decimal separator in "2,50" and "0,125".
 */
export function withDecimalPoint(typed: string): string {
  const text = typed.trim();
  const hasThousandsSeparators = /^\$?[1-9]\d{0,2}(,\d{3})+(\.\d*)?$/.test(text);
  return hasThousandsSeparators ? text.replaceAll(",", "") : text.replace(",", ".");
}
