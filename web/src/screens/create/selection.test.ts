// Checks which files the form uploads. A test in cmd/berth/folder runs the same cases through the CLI.
import assert from "node:assert/strict";
import { test } from "node:test";
import cases from "../../../testdata/uploads.json";
import { isSkippedByDefault, withoutIgnored } from "./selection";

const entriesOf = (files: Record<string, string>) =>
  Object.entries(files).map(([path, text]) => ({ path, file: new Blob([text]) }));

for (const { name, ignoreFiles = {}, uploaded = [], skipped, onlyByCLI = [] } of cases) {
  test(name, async () => {
    const emptyFiles = Object.fromEntries([...uploaded, ...skipped, ...onlyByCLI].map((path) => [path, ""]));
    const kept = await withoutIgnored(entriesOf({ ...emptyFiles, ...(ignoreFiles as Record<string, string>) }));

    const checked = kept.map(({ path }) => path).filter((path) => !isSkippedByDefault(path.split("/")[0]));
    assert.deepEqual(checked.sort(), uploaded.toSorted());
  });
}

test("an ignore file that can't be read stops the upload", async () => {
  await assert.rejects(withoutIgnored(entriesOf({ ".gitignore": "k\0e\0y\0" })), /which files to ignore/);
  await assert.rejects(withoutIgnored([{ path: ".gitignore", link: "../rules" }]), /which files to ignore/);
});

test("patterns ignore case if the filesystem does", async () => {
  const entries = entriesOf({ ".gitignore": "Token.txt", "token.txt": "" });
  assert.equal((await withoutIgnored(entries)).length, 2);
  assert.equal((await withoutIgnored(entries, true)).length, 1);
});

test("a home directory in a container is recognized by its path", async () => {
  const entries = entriesOf({ "/root/.huggingface/token": "", "/home/ana/.wandb": "", "/home/ana/code/.flake8": "" });
  const kept = await withoutIgnored(entries);
  assert.deepEqual(kept, [entries[2]]);
});
