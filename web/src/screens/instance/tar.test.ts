// Checks archives with the tar command.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, readlinkSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { tar, untar } from "./tar";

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

test("an archive survives untar and tar, and a truncated one is an error", async () => {
  const long = `${"ü".repeat(120)}/run.sh`;
  const [from, to] = [1, 2].map(() => mkdtempSync(join(tmpdir(), "berth-tar-")));
  const script = `mkdir -p "src/$(dirname "$1")" && echo hi > "src/$1" && chmod +x "src/$1" && ln -s "$1" src/link && tar -c --format=pax src`;
  const archive = new Blob([execFileSync("sh", ["-c", script, "sh", long], { cwd: from })]);
  execFileSync("tar", ["-x", "-C", to], { input: Buffer.from(await tar(await untar(archive)).arrayBuffer()) });
  assert.equal(readlinkSync(join(to, "src/link")), long);
  assert.equal(readFileSync(join(to, "src/link"), "utf8"), "hi\n");
  assert.equal(statSync(join(to, "src", long)).mode & 0o100, 0o100);
  await assert.rejects(untar(archive.slice(0, 3072)), /truncated/);
});
