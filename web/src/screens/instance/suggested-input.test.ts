import assert from "node:assert/strict";
import { test } from "node:test";
import { suggestInput, takeSuggestedInput } from "./suggested-input";

test("a suggestion is typed once, and only in its own instance", () => {
  suggestInput("nb", "ls");
  assert.deepEqual([takeSuggestedInput("nb"), takeSuggestedInput("nb")], ["ls", ""]);

  suggestInput("nb", "ls");
  assert.equal(takeSuggestedInput("other"), "");
});

test("a directory's name can't press keys in the terminal", () => {
  for (const key of ["\n", "\r", "\x03", "\x15", "\x1b", "\x7f", "\x9b"]) {
    suggestInput("nb", `cd '/workspace/${key}rm -r data'`);
    assert.equal(takeSuggestedInput("nb"), "");
  }
});
