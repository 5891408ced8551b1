// The colours of people and projects. palette.test.ts measures their distances.

/** What a colour is for: a filling (load), the pale area behind the filling (held), or lines (edge). */
export type Use = "load" | "held" | "edge";

type Colour = [hue: number, step: number];

// Pairs of a hue and a step of lightness. Neighbours in hue differ in lightness, which helps people who see few
// hues. No hue is near green or red, because green means free, and red means broken.
export const palette: Colour[] = [
  [280, 0],
  [75, 0.03],
  [330, 0.03],
  [240, -0.12],
  [85, -0.12],
  [330, -0.12],
  [260, 0.09],
  [210, -0.06],
  [105, 0.09],
  [280, -0.12],
  [210, 0.09],
  [300, 0.09],
  [105, -0.03],
  [305, -0.06],
  [245, 0],
];

/** Returns a colour for CSS. A strength below 1 makes the colour greyer. */
export function shade([hue, step]: Colour, use: Use, isDark: boolean, strength = 1): string {
  const [lightness, chroma] = isDark
    ? { load: [0.48 + step * 0.6, 0.112], held: [0.29 + step * 0.2, 0.04], edge: [0.72 + step * 0.5, 0.12] }[use]
    : { load: [0.79 + step, 0.1], held: [0.94 + step * 0.25, 0.032], edge: [0.6 + step * 0.8, 0.13] }[use];
  return `oklch(${lightness.toFixed(3)} ${(chroma * strength).toFixed(3)} ${hue})`;
}
