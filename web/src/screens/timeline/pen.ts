// Draws shapes and text on a canvas. All sizes are in CSS pixels, and an ink is a CSS color.
import type { Box } from "./layout";

export interface TextStyle {
  ink: string;
  size?: number;
  isBold?: boolean;
  align?: CanvasTextAlign;
  /** The color of an outline that keeps light text readable on an uneven background. */
  halo?: string;
}

const frameRadius = 3;

/** The least space in which whole text is drawn, and the least in which text is shortened with an ellipsis. */
const minTextWidth = 8;
const minShortenedWidth = 16;

/** Shortened text keeps at least this many characters. */
const minShortenedLength = 4;

export class Pen {
  /** The font that the canvas is currently set to, cached so that it's only set when it changes. */
  private font = "";

  constructor(
    readonly context: CanvasRenderingContext2D,
    private readonly family: string,
  ) {
    context.textBaseline = "middle";
    context.lineJoin = "round";
  }

  fill({ left, top, right, bottom }: Box, ink: string, radius = 0) {
    const { context } = this;
    context.fillStyle = ink;
    if (!radius || right - left < 2 * radius) {
      context.fillRect(left, top, right - left, bottom - top);
      return;
    }

    context.beginPath();
    context.roundRect(left, top, right - left, bottom - top, radius);
    context.fill();
  }

  /** Outlines a box, keeping the line inside its edges. */
  frame({ left, top, right, bottom }: Box, ink: string, weight = 1, dashes: number[] = []) {
    const { context } = this;
    const width = Math.max(0.5, right - left - weight);
    const height = Math.max(0.5, bottom - top - weight);

    context.strokeStyle = ink;
    context.lineWidth = weight;
    context.setLineDash(dashes);
    context.beginPath();
    context.roundRect(left + weight / 2, top + weight / 2, width, height, frameRadius);
    context.stroke();
    context.setLineDash([]);
  }

  /**
   * Calls draw with the canvas clipped to a box. draw must not measure or write text, because restoring the canvas
   * afterward would reset its font without updating this.font.
   */
  inside({ left, top, right, bottom }: Box, radius: number, draw: () => void) {
    const { context } = this;
    context.save();
    context.beginPath();
    if (radius) {
      context.roundRect(left, top, right - left, bottom - top, radius);
    } else {
      context.rect(left, top, right - left, bottom - top);
    }
    context.clip();

    draw();
    context.restore();
  }

  withOpacity(opacity: number, draw: () => void) {
    const before = this.context.globalAlpha;
    this.context.globalAlpha = before * opacity;
    draw();
    this.context.globalAlpha = before;
  }

  /** Fills a box with diagonal lines that are spacing pixels apart. The lines of adjacent boxes line up. */
  hatch(box: Box, ink: string, slope: "rising" | "falling", spacing: number, weight: number) {
    const { context } = this;
    const height = box.bottom - box.top;
    const isRising = slope === "rising";
    const startY = isRising ? box.bottom : box.top;
    const endY = isRising ? box.top : box.bottom;

    // Each line runs from (x, startY) to (x + height, endY). phase shifts the lines onto a grid that covers the whole
    // canvas. The first one starts more than height to the left of the box, so that the box's corner is filled.
    const phase = (isRising ? -startY : startY) % spacing;
    const firstX = (Math.floor((box.left - height) / spacing) - 1) * spacing + phase;

    this.inside(box, 0, () => {
      context.strokeStyle = ink;
      context.lineWidth = weight;
      context.beginPath();
      for (let x = firstX; x < box.right; x += spacing) {
        context.moveTo(x, startY);
        context.lineTo(x + height, endY);
      }
      context.stroke();
    });
  }

  /** Draws a small ✕, centered vertically on y. It's drawn with lines because many fonts lack the character. */
  cross(left: number, y: number, ink: string) {
    this.context.strokeStyle = ink;
    this.context.lineWidth = 1.5;
    this.context.stroke(new Path2D(`M${left} ${y - 3.5}l7 7m0-7l-7 7`));
  }

  /** Returns the width of text, and leaves the canvas set to the style's font. */
  measure(text: string, { size = 11, isBold }: TextStyle): number {
    const font = `${isBold ? 600 : 400} ${size}px ${this.family}`;
    if (font !== this.font) {
      this.font = font;
      this.context.font = font;
    }
    return this.context.measureText(text).width;
  }

  /** Returns the first non-empty candidate that fits in maxWidth, or undefined if none does. */
  choose(candidates: string[], maxWidth: number, style: TextStyle): string | undefined {
    if (maxWidth < minTextWidth) return undefined;
    return candidates.find((text) => text && this.measure(text, style) <= maxWidth);
  }

  /** Shortens text with an ellipsis until it fits in maxWidth. Returns "" if too little of it would be left. */
  shorten(text: string, maxWidth: number, style: TextStyle): string {
    if (maxWidth < minShortenedWidth) return "";

    const width = this.measure(text, style);
    if (width <= maxWidth) return text;

    const estimatedLength = Math.floor((text.length * maxWidth) / width);
    for (let length = estimatedLength; length >= minShortenedLength; length--) {
      const short = `${text.slice(0, length)}…`;
      if (this.measure(short, style) <= maxWidth) return short;
    }
    return "";
  }

  /** Draws text centered vertically on y, and returns its width. */
  write(text: string | undefined, x: number, y: number, style: TextStyle): number {
    if (!text) return 0;

    const { context } = this;
    const width = this.measure(text, style);
    context.textAlign = style.align ?? "left";

    if (style.halo) {
      context.strokeStyle = style.halo;
      context.lineWidth = 2.5;
      context.strokeText(text, x, y + 0.5);
    }

    context.fillStyle = style.ink;
    context.fillText(text, x, y + 0.5);
    return width;
  }
}
