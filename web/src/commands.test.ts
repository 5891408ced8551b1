// Checks that a suggested command never leads from a colleague's instance to one's own.
import assert from "node:assert/strict";
import { test } from "node:test";
import { commandsWithOwner } from "../testdata/commands.json";
import { withOwner } from "./commands";

test("commands about a colleague's instance have the owner", () => {
  for (const text of commandsWithOwner) assert.equal(withOwner({ name: "train", owner: "anna" }, text.replaceAll("anna/", "")), text);
});
