// Checks the order of the lists.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Instance } from "../../model";
import { ownWorkFirst } from "./order";

test("the user's running work comes first, however old it is", () => {
  const oldestFirst = ["anna RUNNING", "anna PENDING", "bob RUNNING", "anna FAILED", "bob PENDING", "anna STOPPED"];
  const rows = oldestFirst.map((name, at) => {
    const [owner, status] = name.split(" ");
    return { name, owner, status, kind: "job", created_at: `2026-01-0${at + 1}T00:00:00Z` } as Instance;
  });
  assert.deepEqual(
    ownWorkFirst(rows.toReversed(), "anna").map(({ name }) => name),
    ["anna RUNNING", "anna PENDING", "bob RUNNING", "anna STOPPED", "bob PENDING", "anna FAILED"],
  );
});
