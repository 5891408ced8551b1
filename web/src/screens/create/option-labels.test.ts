import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { allOptions, variablesOf } from "./draft";
import { dedicatedFlags, optionLabels, valueLabels, variableLabels } from "./option-labels";

test("every option of the API has a label or an input of its own", () => {
  const flags = allOptions.map(({ flag }) => flag);
  assert.deepEqual([...dedicatedFlags, ...Object.keys(optionLabels)].sort(), flags.sort());
});

test("every value in a dropdown has a label", () => {
  const values = allOptions.flatMap(({ words = [] }) => words);
  const unlabeled = values.filter((value) => !valueLabels[value]);
  assert.deepEqual(unlabeled, []);
});

test("every variable of a built-in template has a label", () => {
  const directory = "../packaging/templates";
  const files = readdirSync(directory).filter((name) => name.endsWith(".json"));
  const templates = files.map((name) => JSON.parse(readFileSync(`${directory}/${name}`, "utf8")));

  const names = templates.flatMap(variablesOf).map(({ name }) => name);
  assert.deepEqual(new Set(names), new Set(variableLabels.keys()));
});
