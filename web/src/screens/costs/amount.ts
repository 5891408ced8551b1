// Parses and formats the amounts of money that people enter, such as limits and prices.
import { money, withDecimalPoint } from "../../format";

const dollar = 1e6; // in micro-USD

/** Parses an amount such as "12.50" into micro-USD. Returns undefined if the text isn't a valid amount. */
export function parseAmount(text: string): number | undefined {
  const match = /^\$?(\d{1,9})(?:\.(\d{0,6}))?$/.exec(withDecimalPoint(text));
  if (!match) return undefined;

  const [, whole, fraction = ""] = match;
  return Number(whole) * dollar + Number(fraction.padEnd(6, "0"));
}

/** Formats an amount for an input field. For example, 12500000 becomes "12.5". */
export const amountText = (micro: number | null | undefined) =>
  typeof micro === "number" ? String(micro / dollar) : "";

/** Formats a limit, which is usually a round amount, such as "$80" or "$12.50". */
export const limitText = (micro: number) => money(micro).replace(/\.00$/, "");

/**
 * Formats one amount in a list, given the list's largest amount. money omits the cents from $1,000 up. If the list
 * has such an amount, then amounts of $10 or more omit their cents too, to match.
 */
export function costText(micro: number, largest: number): string {
  const dropCents = largest >= 1000 * dollar && micro >= 10 * dollar;
  if (!dropCents) return money(micro);
  return limitText(Math.round(micro / dollar) * dollar);
}
