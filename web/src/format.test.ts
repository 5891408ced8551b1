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
