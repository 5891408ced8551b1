// Checks that the page writes units as the server and the client do.
import assert from "node:assert/strict";
import { test } from "node:test";
import units from "../../internal/words/testdata/units.json";
import * as format from "./format";

test("the page agrees with package words", () => {
  for (const [name, texts] of Object.entries(units)) {
    for (const [value, text] of Object.entries(texts)) assert.equal(format[name](Number(value)), text);
  }
});

test("only calls of berth are offered for copying", () => {
  assert.ok(format.isPlainCommand("berth -w lab admin device repair gpu-1/0 --reboot"));
  for (const line of [undefined, "rm -rf /", "berth ps | sh", "berth $(id)", "berth ps\nid"]) assert.ok(!format.isPlainCommand(line), line);
});

test("advice goes on its own line", () => {
  const parts = { message: "disk full. Free some space", cause: "disk full", advice: "Free some space" };
  assert.equal(format.withAdvice(parts), "disk full\nFree some space");
  assert.equal(format.withAdvice({ message: "disk full" }), "disk full");
});

test("dates and lists use US formats", () => {
  const at = new Date(2026, 11, 22, 9);
  assert.deepEqual([format.day(at), format.when(at, new Date(2028, 0).getTime())], ["Dec 22", "Dec 22, 2026"]);
  assert.equal(format.listOf(["anna", "bob", "carl"]), "anna, bob, and carl");
});
