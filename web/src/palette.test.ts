// Measures the distances of the colors in OKLab, where about 0.02 is the smallest difference that people notice.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { palette, shade, type Use } from "./palette";

type Vector = number[];

const multiply = (matrix: Vector[], vector: Vector) => matrix.map((row) => row.reduce((sum, factor, at) => sum + factor * vector[at], 0));

// The matrices of the definition of OKLab, between linear sRGB, the responses of the cones, and Lab.
const rgbToCones = [[0.4122215, 0.5363325, 0.051446], [0.2119035, 0.6806995, 0.107397], [0.0883025, 0.2817188, 0.6299787]];
const conesToLab = [[0.2104543, 0.7936178, -0.004072], [1.9779985, -2.4285922, 0.4505937], [0.025904, 0.7827718, -0.8086758]];
const labToCones = [[1, 0.3963378, 0.2158038], [1, -0.1055613, -0.0638542], [1, -0.0894842, -1.2914855]];
const conesToRgb = [[4.0767417, -3.3077116, 0.2309699], [-1.268438, 2.6097574, -0.3413194], [-0.0041961, -0.7034186, 1.7076147]];

const labOf = (rgb: Vector) => multiply(conesToLab, multiply(rgbToCones, rgb).map(Math.cbrt));

/** Returns a color of the palette as a screen with sRGB shows it. */
function shown(text: string): Vector {
  const [lightness, chroma, degrees] = text.match(/[\d.]+/g)!.map(Number);
  const hue = (degrees * Math.PI) / 180;
  const cones = multiply(labToCones, [lightness, chroma * Math.cos(hue), chroma * Math.sin(hue)]).map((root) => root ** 3);
  return labOf(multiply(conesToRgb, cones).map((part) => Math.max(0, Math.min(1, part))));
}

function token(name: string, isDark: boolean): Vector {
  const hex = new RegExp(`--${name}: light-dark\\(#(\\w{6}), #(\\w{6})\\)`).exec(readFileSync("src/base.css", "utf8"))![isDark ? 2 : 1];
  const parts = hex.match(/../g)!.map((part) => parseInt(part, 16) / 255);
  return labOf(parts.map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4)));
}

const distance = (a: Vector, b: Vector) => Math.hypot(...a.map((part, at) => part - b[at]));

/** Returns the angle between the hues of two colors, in degrees. */
const hueDistance = ([, a, b]: Vector, [, c, d]: Vector) => (Math.abs(Math.atan2(a * d - b * c, a * c + b * d)) * 180) / Math.PI;

// All pale colors are close to the page, and so to each other. Therefore the hue must differ too.
const leastDistances: Record<Use, number> = { load: 0.09, edge: 0.09, held: 0.024 };
const leastHueDistance = 45;

for (const isDark of [false, true]) {
  const theme = isDark ? "dark" : "light";

  test(`no person looks free or broken in the ${theme} theme`, () => {
    for (const color of palette)
      for (const use of ["load", "edge", "held"] as const)
        for (const name of ["good", "good-soft", "bad", "bad-soft"]) {
          const [person, state] = [shown(shade(color, use, isDark)), token(name, isDark)];
          const [apart, angle] = [distance(person, state), hueDistance(person, state)];
          assert.ok(apart >= leastDistances[use] && angle >= leastHueDistance, `${use} of ${color} and ${name}: ${apart}, ${angle}°`);
        }
  });

  test(`15 people differ in the ${theme} theme`, () => {
    const colors = palette.map((color) => shown(shade(color, "load", isDark)));
    assert.equal(colors.length, 15);
    for (const [at, a] of colors.entries()) for (const b of colors.slice(0, at)) assert.ok(distance(a, b) >= 0.055, `${palette[at]}`);
  });
}
