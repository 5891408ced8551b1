import assert from "node:assert/strict";
import { test } from "node:test";
import { checkLinks } from "./code";

test("a symlink that would be broken in the job is an error", () => {
  const check = (link: string) => () => checkLinks("/data/v1", [{ path: "lib" }, { path: "a.py", file: new Blob() }, { path: "lib/link", link }]);
  for (const link of ["../a.py", "..", "./../lib/", "/shares/imagenet"]) check(link)();
  for (const link of ["a.py", "../../shared/cfg", "../../../a.py", "/data/v1/a.py"]) assert.throws(check(link), /lib\/link points to/);
});
