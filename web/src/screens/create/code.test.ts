import assert from "node:assert/strict";
import { test } from "node:test";
import { checkLinks, withoutIgnored } from "./code";

test("a folder's ignore files decide what is uploaded", async () => {
  const files = {
    ".gitignore": "*.csv\n/out/\n.env\n",
    ".berthignore": "!labels.csv\n!.git\n",
    "lib/.gitignore": "!keep.csv\nlocal.py\n",
    ...Object.fromEntries(
      [".env", "lib/.netrc", "lib/.git/config", ".git/config", "a.csv", "labels.csv", "local.py", "out/x", "lib/out/x", "lib/keep.csv", "lib/local.py", "lib/b.csv"].map((path) => [path, ""]),
    ),
  };
  const kept = await withoutIgnored(Object.entries(files).map(([path, text]) => ({ path, file: new Blob([text]) })));
  assert.deepEqual(kept.map(({ path }) => path).slice(3), ["labels.csv", "local.py", "lib/out/x", "lib/keep.csv"]);
});

test("a symlink that would be broken in the job is an error", () => {
  const check = (link: string) => () => checkLinks("/data/v1", [{ path: "lib" }, { path: "a.py", file: new Blob() }, { path: "lib/link", link }]);
  for (const link of ["../a.py", "..", "./../lib/", "/shares/imagenet"]) check(link)();
  for (const link of ["a.py", "../../shared/cfg", "../../../a.py", "/data/v1/a.py"]) assert.throws(check(link), /lib\/link points to/);
});
