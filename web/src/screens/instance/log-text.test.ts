import assert from "node:assert/strict";
import { test } from "node:test";
import { append, findMatches } from "./log-blocks";
import { markMatches, parseColors, parseLine, plainText } from "./log-text";

test("the number and the time are split from the text", () => {
  assert.deepEqual(parseLine("7 2026-12-21T15:28:14.428Z 2 epochs"), {
    number: 7,
    time: "2026-12-21T15:28:14.428Z",
    text: "2 epochs",
    level: "info",
  });
  assert.deepEqual(parseLine("no time"), { number: undefined, time: "", text: "no time", level: "info" });
});

test("the first mark of a line gives the level", () => {
  const levels = {
    error: [
      "\x1b[31mERROR\x1b[0m disk",
      "torch.OutOfMemoryError: CUDA",
      "Traceback (most recent call last):",
      "[E 12:01:02 ServerApp] gone",
      "a.c:1: error: x",
      '{"level":"error"}',
    ],
    warning: ["WARNING:root:slow, ERROR soon", "a.py:3: UserWarning: old", "W1226 04:00:01.1 1 a.cc", "level=warn msg=x"],
    info: ["test error 0.12", "val_error: 0.3", "INFO retry after ERROR", "0 errors", "Early stop"],
  };
  for (const [level, texts] of Object.entries(levels)) for (const text of texts) assert.equal(parseLine(text).level, level, text);
  assert.equal(parseLine('  File "a.py", line 3', "error").level, "error");
  assert.equal(parseLine("  3%|#   | 3/100", "error").level, "info");
});

test("colors become classes, and other sequences disappear", () => {
  assert.deepEqual(parseColors("\x1b[1;31mERROR\x1b[0m disk \x1b[2Kfull\x1b]0;title\x07"), [
    { text: "ERROR", style: "c1 bold" },
    { text: " disk ", style: "" },
    { text: "full", style: "" },
  ]);
  assert.equal(plainText("\x1b[38;5;1mred\x1b[38;2;1;31;1m rgb\x1b[39m"), "red rgb");
  assert.equal(parseColors("\x1b[38;5;31mx")[0].style, "", "the number of one of 256 colors is no color code");
});

test("a progress bar shows only its last state", () => {
  assert.equal(plainText("10%\r50%\r100%\r"), "100%");
});

test("matches are marked across colors", () => {
  const marked = markMatches(parseColors("an \x1b[31mErr\x1b[0mor, error"), "error");
  assert.deepEqual(
    marked.map(({ text, isMatch }) => (isMatch ? `[${text}]` : text)),
    ["an ", "[Err]", "[or]", ", ", "[error]"],
  );
});

const lines = (count: number, text = "x") => Array.from({ length: count }, () => ({ time: "", text, level: "info" as const }));

test("only the last block changes, and lines keep their numbers", () => {
  const first = append([], lines(450), true);
  const second = append(first, lines(1, "needle"), true);
  assert.deepEqual(second.slice(0, 2), first.slice(0, 2));
  assert.equal(second[0], first[0]);
  assert.deepEqual(findMatches(second, "NEEDLE"), [450]);
  const full = append(second, lines(20_000), true);
  assert.equal(full.at(-1)!.first + full.at(-1)!.lines.length, 20_451);
  assert.ok(full.length <= 50, "old lines are dropped");
});

test("nothing is dropped above a reader who has scrolled up", () => {
  const read = append([], lines(10_000), true);
  assert.equal(append(read, lines(5000), false)[0], read[0]);
});
