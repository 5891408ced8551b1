// Shapes and texts on a canvas, in CSS pixels.
import type { Box } from "./layout";

export interface TextStyle {
  ink: string;
  size?: number;
  isBold?: boolean;
  align?: CanvasTextAlign;
  /** The colour of an outline, which keeps a light text readable on a changing ground. */
  halo?: string;
}

export class Pen {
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
    if (!radius || right - left < 2 * radius) return context.fillRect(left, top, right - left, bottom - top);
    context.beginPath();
    context.roundRect(left, top, right - left, bottom - top, radius);
    context.fill();
  }

  /** Draws a line along the inside of a box. */
  frame({ left, top, right, bottom }: Box, ink: string, weight = 1, dashes: number[] = []) {
    const { context } = this;
    context.strokeStyle = ink;
    context.lineWidth = weight;
    context.setLineDash(dashes);
    context.beginPath();
    context.roundRect(left + weight / 2, top + weight / 2, Math.max(0.5, right - left - weight), Math.max(0.5, bottom - top - weight), 3);
    context.stroke();
    context.setLineDash([]);
  }

  /** Runs draw, which then can't paint outside of a box. draw must not write texts. */
  inside({ left, top, right, bottom }: Box, radius: number, draw: () => void) {
    const { context } = this;
    context.save();
    context.beginPath();
    if (radius) context.roundRect(left, top, right - left, bottom - top, radius);
    else context.rect(left, top, right - left, bottom - top);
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

  /** Fills a box with diagonal lines. The lines of neighbouring boxes meet. */
  hatch(box: Box, ink: string, slope: "rising" | "falling", distance: number, weight: number) {
    const { context } = this;
    const height = box.bottom - box.top;
    const [begin, end] = slope === "rising" ? [box.bottom, box.top] : [box.top, box.bottom];
    const phase = (slope === "rising" ? -begin : begin) % distance;
    this.inside(box, 0, () => {
      context.strokeStyle = ink;
      context.lineWidth = weight;
      context.beginPath();
      for (let x = (Math.floor((box.left - height) / distance) - 1) * distance + phase; x < box.right; x += distance) {
        context.moveTo(x, begin);
        context.lineTo(x + height, end);
      }
      context.stroke();
    });
  }

  /** Draws a small cross with its middle at the height y. Many fonts lack a character for the cross. */
  cross(left: number, y: number, ink: string) {
    this.context.strokeStyle = ink;
    this.context.lineWidth = 1.5;
    this.context.stroke(new Path2D(`M${left} ${y - 3.5}l7 7m0-7l-7 7`));
  }

  measure(text: string, { size = 11, isBold }: TextStyle): number {
    const font = `${isBold ? 600 : 400} ${size}px ${this.family}`;
    if (font !== this.font) this.context.font = this.font = font;
    return this.context.measureText(text).width;
  }

  /** Returns the first of the texts that fits into a width. */
  choose(texts: string[], room: number, style: TextStyle): string | undefined {
    return room < 8 ? undefined : texts.find((text) => text && this.measure(text, style) <= room);
  }

  /** Returns a text, shortened to a width. The result is empty if fewer than four letters would remain. */
  shorten(text: string, room: number, style: TextStyle): string {
    if (room < 16) return "";
    const width = this.measure(text, style);
    if (width <= room) return text;
    for (let length = Math.floor((text.length * room) / width); length >= 4; length--) {
      const short = `${text.slice(0, length)}…`;
      if (this.measure(short, style) <= room) return short;
    }
    return "";
  }

  /** Writes a text with its middle at the height y, and returns its width. */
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
