// Checks the order of the results of Find.
import assert from "node:assert/strict";
import { test } from "node:test";
import { rank } from "./rank";

const things = [
  { name: "pretrain", words: "anna" },
  { name: "train-2", id: "01ab" },
  { name: "train-3", isSuggested: true },
  { name: "nb", words: "Training of anna" },
  { name: "train" },
];
const names = (text: string) => rank(things, text).map(({ name }) => name);

test("exact names come first, and other words last", () =>
  assert.deepEqual(names("Train"), ["train", "train-3", "train-2", "pretrain", "nb"]));
test("each word must match", () => assert.deepEqual(names(" anna  train"), ["pretrain", "nb"]));
test("only a whole id matches", () => assert.deepEqual([names("01ab"), names("ab")], [["train-2"], []]));
test("an empty search shows the suggestions", () => assert.deepEqual(names(" "), ["train-3"]));
