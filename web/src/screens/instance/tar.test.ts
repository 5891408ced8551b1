// Checks archives with the tar command.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { tar } from "./tar";

const file = (content: string) =>
  Object.assign(new Blob([content]), { name: "", lastModified: 1_700_000_000_000, webkitRelativePath: "" }) as unknown as File;

test("tar unpacks names of any length and any letters", async () => {
  const long = `${"very long name ".repeat(12)}ü.txt`;
  const archive = tar([
    { path: "data" },
    { path: "data/a.csv", file: file("1,2\n") },
    { path: long, file: file("") },
    { path: "block", file: file("x".repeat(512)) },
  ]);
  const folder = mkdtempSync(join(tmpdir(), "berth-tar-"));
  execFileSync("tar", ["-x", "-C", folder], { input: Buffer.from(await archive.arrayBuffer()) });
  assert.equal(readFileSync(join(folder, "data/a.csv"), "utf8"), "1,2\n");
  assert.equal(statSync(join(folder, "data/a.csv")).mtimeMs, 1_700_000_000_000);
  assert.equal(statSync(join(folder, long)).size, 0);
  assert.equal(statSync(join(folder, "block")).size, 512);
});
