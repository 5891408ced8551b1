// The colours and short names of people. A name or initials always go with a colour.
import { computed } from "@preact/signals";
import { me } from "./me";
import { session } from "./session";
import { isDark } from "./theme";

/** What a colour is for: a filling (load), the pale area behind the filling (held), or lines (edge). */
export type Use = "load" | "held" | "edge";

// Pairs of a hue and a step of lightness. Neighbours in hue differ in lightness, which helps people who see few
// hues. No colour is red, because red means broken.
const palette = [
  [280, 0],
  [50, 0],
  [160, 0],
  [330, 0],
  [240, 0.045],
  [80, 0.045],
  [200, -0.05],
  [120, 0.09],
  [330, -0.1],
  [170, 0.09],
  [50, -0.1],
  [270, -0.1],
  [90, -0.05],
  [210, 0.09],
  [170, -0.1],
];

/** The number that the server has given to each member of the user's workspaces. */
export const colourNumbers = computed(() => new Map(Object.entries(me.value?.colours ?? {})));

function shade(hue: number, step: number, strength: number, use: Use): string {
  const [lightness, chroma] = isDark.value
    ? { load: [0.48 + step * 0.6, 0.112], held: [0.29 + step * 0.2, 0.04], edge: [0.72 + step * 0.5, 0.12] }[use]
    : { load: [0.79 + step, 0.1], held: [0.94 + step * 0.25, 0.032], edge: [0.6 + step * 0.8, 0.13] }[use];
  return `oklch(${lightness.toFixed(3)} ${(chroma * strength).toFixed(3)} ${hue})`;
}

const grey = (use: Use) => shade(250, 0, 0.1, use);

/** Returns a colour of the palette. */
export function colourOf(number: number, use: Use = "load"): string {
  const [hue, step] = palette[number % palette.length];
  return shade(hue, step, 1, use);
}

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
