// The colors of people and projects. palette.test.ts checks that they're easy to tell apart.

/**
 * What a color is used for, named after the parts of a GPU chart: the solid fill that shows utilization (load), the
 * pale area behind it that shows when the GPU was allocated (held), or lines (edge).
 */
export type Use = "load" | "held" | "edge";

type Color = [hue: number, lightnessOffset: number];

// Each color is a hue and a lightness offset. Similar hues differ in lightness, which helps color-blind users.
// No hue is close to green or red, because green means free and red means broken.
export const palette: Color[] = [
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

/** Returns a palette entry as a CSS color. A strength below 1 makes it grayer. */
export function shade([hue, offset]: Color, use: Use, isDark: boolean, strength = 1): string {
  const dark = {
    load: { lightness: 0.48 + offset * 0.6, chroma: 0.112 },
    held: { lightness: 0.29 + offset * 0.2, chroma: 0.04 },
    edge: { lightness: 0.72 + offset * 0.5, chroma: 0.12 },
  };
  const light = {
    load: { lightness: 0.79 + offset, chroma: 0.1 },
    held: { lightness: 0.94 + offset * 0.25, chroma: 0.032 },
    edge: { lightness: 0.6 + offset * 0.8, chroma: 0.13 },
  };

  const { lightness, chroma } = isDark ? dark[use] : light[use];
  return `oklch(${lightness.toFixed(3)} ${(chroma * strength).toFixed(3)} ${hue})`;
}
