// Values as texts for people. A value that isn't known is "–", never 0.

const unknown = "–";

const isKnown = (value: number | null | undefined): value is number => value !== undefined && value !== null && Number.isFinite(value);

/** Formats an amount in millionths of a US dollar, such as "$1.25". Small amounts get more digits. */
export function money(micro: number | null | undefined): string {
  if (!isKnown(micro)) return unknown;
  const dollars = micro / 1e6;
  const digits = dollars !== 0 && Math.abs(dollars) < 0.1 ? 4 : 2;
  return dollars.toLocaleString("en-US", { style: "currency", currency: "USD", minimumFractionDigits: 2, maximumFractionDigits: digits });
}

/** Formats a size in MiB, such as "1.5 GiB". */
export function size(mib: number | null | undefined): string {
  if (!isKnown(mib)) return unknown;
  const units = ["MiB", "GiB", "TiB"];
  let at = 0;
  for (; mib >= 1024 && at < units.length - 1; at++) mib /= 1024;
  return `${short(mib)} ${units[at]}`;
}

/** Formats a size in bytes, such as "12 KiB". */
export function bytes(count: number | null | undefined): string {
  if (!isKnown(count)) return unknown;
  if (count < 1024) return `${count} B`;
  if (count < 1024 * 1024) return `${short(count / 1024)} KiB`;
  return size(count / 1024 / 1024);
}

/** Formats a part of a size in the unit of the whole, both in bytes, such as "3.5 of 16 GiB". */
export function partOf(part: number | undefined, whole: number): string {
  const text = bytes(whole);
  const unit = 1024 ** ["B", "KiB", "MiB", "GiB", "TiB"].indexOf(text.split(" ")[1]);
  return `${isKnown(part) ? short(part / unit) : unknown} of ${text}`;
}

/** Formats a share from 0 to 1, such as "42 %". */
export const percent = (share: number | null | undefined) => (isKnown(share) ? `${Math.round(share * 100)} %` : unknown);

/** Formats thousandths of a core, such as "1.5". */
export const cores = (milli: number | null | undefined) => (isKnown(milli) ? short(milli / 1000) : unknown);

/** Formats a measured value with its unit, such as "250 W". */
export const withUnit = (value: number | null | undefined, unit: string) => (isKnown(value) ? `${short(value)} ${unit}` : unknown);

/** Formats a number with at most one digit after the point for small numbers. */
export const short = (value: number) => (value < 10 ? Math.round(value * 10) / 10 : Math.round(value)).toLocaleString("en-US");

/** Formats a time span in ms by its largest two units, such as "2 h 5 min". */
export function duration(ms: number): string {
  const units: [string, number][] = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000], ["s", 1000]];
  const first = units.findIndex(([, length]) => ms >= length);
  if (first < 0) return "0 s";
  const [unit, length] = units[first];
  const count = Math.floor(ms / length);
  const next = units[first + 1];
  const rest = next && count < 10 ? Math.floor((ms % length) / next[1]) : 0;
  return rest ? `${count} ${unit} ${rest} ${next[0]}` : `${count} ${unit}`;
}

/** Formats a time as its distance from now, such as "5 min ago" or "in 2 h". */
export function relative(time: string | undefined, now: number): string {
  const at = Date.parse(time ?? "");
  if (!Number.isFinite(at)) return unknown;
  return at <= now ? `${duration(now - at)} ago` : `in ${duration(at - now)}`;
}

/** Formats a time in the time zone of the browser, such as "Dec 21, 15:04:05". */
export function absolute(time: string | undefined): string {
  const at = new Date(time ?? "");
  if (Number.isNaN(at.getTime())) return unknown;
  return at.toLocaleString("en-US", { month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", second: "2-digit", hour12: false });
}

/** Converts the times in a message of the server to the time zone of the browser. */
export const inLocalTime = (message = "") => message.replace(/(\d{4}-\d\d-\d\d) (\d\d:\d\d(?::\d\d)?) UTC/g, (_, day, time) => absolute(`${day}T${time}Z`));
