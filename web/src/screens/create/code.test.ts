import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutIgnored } from "./code";

test("a folder's ignore files decide what is uploaded", async () => {
  const files = {
    ".gitignore": "*.csv\n/out/\n.env\n",
    ".berthignore": "!labels.csv\n!.git\n",
    "lib/.gitignore": "!keep.csv\nlocal.py\n",
    ...Object.fromEntries(
      [".env", ".git/config", "a.csv", "labels.csv", "local.py", "out/x", "lib/out/x", "lib/keep.csv", "lib/local.py", "lib/b.csv"].map((path) => [path, ""]),
    ),
  };
  const kept = await withoutIgnored(Object.entries(files).map(([path, text]) => ({ path, file: new Blob([text]) })));
  assert.deepEqual(kept.map(({ path }) => path).slice(3), ["labels.csv", "local.py", "lib/out/x", "lib/keep.csv"]);
});
