// Values as texts for people. A value that isn't known is "–", never 0. Package internal/words does the same for the
// server and the client.

const unknown = "–";

const isKnown = (value: number | null | undefined): value is number => value !== undefined && value !== null && Number.isFinite(value);

const dollars = (micro: number, digits: number) =>
  (micro / 1e6).toLocaleString("en-US", {
    style: "currency",
    currency: "USD",
    minimumFractionDigits: digits,
    maximumFractionDigits: digits,
  });

/** Formats an amount in millionths of a US dollar: "$6.44", "$0.0047", and without cents from $1,000 on. */
export function money(micro: number | null | undefined): string {
  if (!isKnown(micro)) return unknown;
  if (micro > 0 && micro < 10_000) return exactMoney(Number(micro.toPrecision(2)));
  return dollars(micro, Math.abs(micro) < 999_995_000 ? 2 : 0);
}

/** Formats a price that somebody has set, with all its digits: "$0.125". */
export const exactMoney = (micro: number) => dollars(micro, 6).replace(/0{1,4}$/, "");

/** Formats an amount with cents, however large: "$12,904.18". For amounts that grow while people watch. */
export const cents = (micro: number | null | undefined) => (isKnown(micro) ? dollars(micro, 2) : unknown);

/** Formats a forecast with at most three digits that count: "$4.20", "$71", "$25,900". */
export function roughMoney(micro: number | null | undefined): string {
  if (!isKnown(micro) || Math.abs(micro) < 10e6) return money(micro);
  return dollars(Number(micro.toPrecision(3)), 0);
}

/** Formats a price, such as "$2.80/h". */
export const hourly = (micro: number | null | undefined) => (isKnown(micro) ? `${money(micro)}/h` : unknown);

/** Formats a size in MiB, such as "1.5 GiB". */
export const size = (mib: number | null | undefined) => (isKnown(mib) ? bytes(mib * 2 ** 20) : unknown);

const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** Returns the index of the largest unit that isn't larger than a size in bytes. */
const unitOf = (count: number) =>
  Math.max(
    0,
    units.findLastIndex((_, at) => count >= 1024 ** at),
  );
const inUnitOf = (whole: number, part: number) => Math.round((part / 1024 ** unitOf(whole)) * 10) / 10;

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

/** Formats a share from 0 to 1, such as "42%". */
export const percent = (fraction: number | null | undefined) => (isKnown(fraction) ? `${Math.round(fraction * 100)}%` : unknown);

/** Formats thousandths of a core, such as "1.5". */
export const cores = (milli: number | null | undefined) => (isKnown(milli) ? short(milli / 1000) : unknown);

/** The cores and the memory of a run. 0 means that the run gets the amount at its start: its GPUs' part of the host. */
export const runCores = (milli: number | undefined) => `${milli ? cores(milli) : "auto"} ${milli === 1000 ? "CPU" : "CPUs"}`;
export const runMemory = (mib: number | undefined) => (mib ? size(mib) : "auto memory");

/** Formats a measured value with its unit, such as "250 W". */
export const withUnit = (value: number | null | undefined, unit: string) => (isKnown(value) ? `${short(value)} ${unit}` : unknown);

/** Formats a number with at most one digit after the point for small numbers. */
export const short = (value: number) => (value < 10 ? Math.round(value * 10) / 10 : Math.round(value)).toLocaleString("en-US");

/** Formats a number of things, such as "1 GPU" or "3 GPUs". */
export const count = (number: number, one: string, many = `${one}s`) => `${number.toLocaleString("en-US")} ${number === 1 ? one : many}`;

/** Joins words, such as "anna, bob, and carl". */
export const listOf = (words: string[]) => new Intl.ListFormat("en-US").format(words);

/** Returns the type of a GPU as people say it: "H100" for "NVIDIA H100 80GB HBM3". */
export const gpuName = (type: string | undefined) =>
  (type ?? "").replace(/^(NVIDIA |Tesla |GeForce )+/i, "").replace(/[ -](SXM\d?|PCIe|HBM\w+|\d+GB)\b/gi, "") || "GPU";

/** Formats a time span in ms, such as "40s", "2h18m" or "3d". */
export function span(ms: number): string {
  if (!isKnown(ms)) return unknown;
  if (ms < 60_000) return `${Math.max(0, Math.floor(ms / 1000))}s`;
  const minutes = Math.floor(ms / 60_000);
  if (minutes < 60) return `${minutes}m`;
  if (minutes >= 48 * 60) return `${Math.round(minutes / 1440)}d`;
  return minutes % 60 ? `${Math.floor(minutes / 60)}h${minutes % 60}m` : `${minutes / 60}h`;
}

/** Formats a sum of times in ms. Prices are for an hour, so there are no days: "2h18m", "250h". */
export const hours = (ms: number) => (ms < 36_000_000 ? span(ms) : `${Math.round(ms / 3_600_000)}h`);

/** A time as a text of the API, in ms, or as a date. All times are shown in the time zone of the browser. */
type Moment = string | number | Date | null | undefined;

function formatTime(at: Moment, format: (date: Date) => string): string {
  const date = new Date(at ?? NaN);
  return Number.isNaN(date.getTime()) ? unknown : format(date);
}

const two = (number: number) => String(number).padStart(2, "0");
const midnight = (date: Date) => new Date(date).setHours(0, 0, 0, 0);

/** Formats the time of day, such as "16:05". */
export const clock = (at: Moment) => formatTime(at, (date) => `${two(date.getHours())}:${two(date.getMinutes())}`);

/** Formats a day, such as "Dec 22". */
export const day = (at: Moment) => formatTime(at, (date) => `${date.toDateString().slice(4, 7)} ${date.getDate()}`);

/** Formats a time as people say it: "16:05" today, "Wed 09:00" within six days, otherwise "Dec 22 09:00". */
export const when = (at: Moment, now = Date.now()) =>
  formatTime(at, (date) => {
    const days = Math.abs(Math.round((midnight(date) - midnight(new Date(now))) / 86_400_000));
    if (days === 0) return clock(date);
    if (days > 300) return `${day(date)}, ${date.getFullYear()}`;
    return `${days <= 6 ? date.toDateString().slice(0, 3) : day(date)} ${clock(date)}`;
  });

/** Formats a time as its distance from now, such as "5m ago" or "in 2h". */
export function relative(time: string | undefined, now: number): string {
  const at = Date.parse(time ?? "");
  if (!Number.isFinite(at)) return unknown;
  return at <= now ? `${span(now - at)} ago` : `in ${span(at - now)}`;
}

/** Formats an exact time, such as "Dec 21 15:04:05". */
export const absolute = (at: Moment) => formatTime(at, (date) => `${day(date)} ${clock(date)}:${two(date.getSeconds())}`);

/** Converts the times in a message of the server to the time zone of the browser. */
export const inLocalTime = (message = "") => message.replace(/(\d{4}-\d\d-\d\d) (\d\d:\d\d(?::\d\d)?) UTC/g, (_, day, time) => absolute(`${day}T${time}Z`));

/** Formats a server message with its advice on a second line. The element needs a `white-space` that keeps line breaks. */
export const withAdvice = ({ message, cause, advice }: { message?: string; cause?: string; advice?: string }) =>
  inLocalTime(cause && advice ? `${cause}\n${advice}` : message);

/** Reports whether a line is one call of berth without syntax of a shell. A host can report any line as its advice. */
export const isPlainCommand = (line = "") => /^berth [\w ./:=-]+$/.test(line);

/** Removes the commas of a typed number. A comma separates thousands in "1,000", and is the decimal sign in "2,50" and "0,125". */
export function withDecimalPoint(typed: string): string {
  const text = typed.trim();
  return /^\$?[1-9]\d{0,2}(,\d{3})+(\.\d*)?$/.test(text) ? text.replaceAll(",", "") : text.replace(",", ".");
}
