// The colours and short names of people. A name or initials always go with a colour.
import { computed } from "@preact/signals";
import { me } from "./me";
import { palette, shade, type Use } from "./palette";
import { session } from "./session";
import { isDark } from "./theme";

export type { Use };

/** The number that the server has given to each member of the user's workspaces. */
export const colourNumbers = computed(() => new Map(Object.entries(me.value?.colours ?? {})));

const grey = (use: Use) => shade([250, 0], use, isDark.value, 0.1);

/** Returns a colour of the palette. */
export const colourOf = (number: number, use: Use = "load") => shade(palette[number % palette.length], use, isDark.value);

const hash = (name: string) => [...name].reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 65_521, 0);

/** Cluster admins and former members have no number. The server gives the first colour of the palette last. */
const numberOf = (user: string) => colourNumbers.value.get(user) ?? (user === "root" ? 0 : hash(user));

/** Returns the colour of a user. Without a user, as for the runs of another workspace, the colour is grey. */
export const colour = (user: string | undefined, use: Use = "load") => (user ? colourOf(numberOf(user), use) : grey(use));

/** Returns the colour of a project, which follows from the name. */
export const projectColour = (name: string | undefined, use: Use = "load") => (name ? colourOf(hash(name), use) : grey(use));

/** Returns two letters for a user: "an" for anna, "ab" for anna.berg@example.org. */
export function initials(user: string): string {
  const [first = user, second] = user
    .split("@")[0]
    .split(/[._\s-]+/)
    .filter(Boolean);
  return (second ? first[0] + second[0] : first.slice(0, 2)).toLowerCase();
}

export const isMe = (user: string | undefined) => !!user && user === session.value?.user;

export const youOr = (user: string) => (isMe(user) ? "you" : user);
