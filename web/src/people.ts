// The colors and initials of people. A color is always shown together with a name or initials.
//
// Each color has three shades, which the parameter "use" selects: a solid fill ("load"), a pale background ("held")
// and a line color ("edge").
import { computed } from "@preact/signals";
import { me } from "./me";
import { palette, shade, type Use } from "./palette";
import { session } from "./session";
import { isDark } from "./theme";

export type { Use };

/** The palette index that the server assigned to each member of the user's workspaces. */
export const colorNumbers = computed(() => new Map(Object.entries(me.value?.colours ?? {})));

/** Returns a neutral color: a blue with only a tenth of the usual saturation. */
const gray = (use: Use) => shade([250, 0], use, isDark.value, 0.1);

/** Returns the color at an index of the palette, wrapping around at the end. */
export const colorOf = (index: number, use: Use = "load") => shade(palette[index % palette.length], use, isDark.value);

const hash = (name: string) => [...name].reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 65_521, 0);

function paletteIndexOf(user: string): number {
  const assigned = colorNumbers.value.get(user);
  if (assigned !== undefined) return assigned;

  // Cluster admins and former members have no assigned color. Root uses index 0, which the server assigns last.
  return user === "root" ? 0 : hash(user);
}

/** Returns a user's color, or gray if there is no user, as with runs in another workspace. */
export const color = (user: string | undefined, use: Use = "load") =>
  user ? colorOf(paletteIndexOf(user), use) : gray(use);

/** Returns a project's color, which is derived from its name. */
export const projectColor = (name: string | undefined, use: Use = "load") =>
  name ? colorOf(hash(name), use) : gray(use);

/** Returns two letters for a user: "an" for anna, "ab" for anna.berg@example.org. */
export function initials(user: string): string {
  const localPart = user.split("@")[0];
  const [first = user, second] = localPart.split(/[._\s-]+/).filter(Boolean);

  const letters = second ? first[0] + second[0] : first.slice(0, 2);
  return letters.toLowerCase();
}

export const isMe = (user: string | undefined) => !!user && user === session.value?.user;

export const youOr = (user: string) => (isMe(user) ? "you" : user);
