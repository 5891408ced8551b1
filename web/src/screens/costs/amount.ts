// Amounts that people choose.
import { money, withDecimalPoint } from "../../format";

/** Returns an amount such as "12.50" in millionths of a US dollar, or undefined if the text is no amount. */
export function parseAmount(text: string): number | undefined {
  const match = /^\$?(\d{1,9})(?:\.(\d{0,6}))?$/.exec(withDecimalPoint(text));
  return match ? Number(match[1]) * 1e6 + Number((match[2] ?? "").padEnd(6, "0")) : undefined;
}

/** Returns an amount as people type it: 12500000 is "12.5". */
export const amountText = (micro: number | null | undefined) => (typeof micro === "number" ? String(micro / 1e6) : "");

/** Formats a limit, which is mostly a round amount: "$80", "$12.50". */
export const limitText = (micro: number) => money(micro).replace(/\.00$/, "");

/** Formats one of several amounts. Beside an amount of $1,000 or more, which has no cents, amounts from $10 on have none either. */
export const costText = (micro: number, largest: number) =>
  largest >= 1e9 && micro >= 10e6 ? limitText(Math.round(micro / 1e6) * 1e6) : money(micro);
