// Checks that lists stay up to date, also after failed requests.
import assert from "node:assert/strict";
import { test } from "node:test";
import { signal } from "@preact/signals";
import { collectionUpdater } from "./collection";
import type { Event } from "./model";

/** Functions that wait for the end of a pause. */
const waiting: (() => unknown)[] = [];

/** Ends the pause. */
const endPause = async () => {
  for (const run of waiting.splice(0)) await run();
};

test("a list follows events, and reads everything after a failed request", async () => {
  globalThis.setTimeout = ((run: () => unknown) => waiting.push(run)) as never;
  let server: Record<string, string> = { a: "1", b: "1" };
  let isDown = false;
  let reads = 0;
  const rows = () => Object.entries(server);
  const value = signal<[string, string][] | undefined>(rows());
  const refresh = async () => {
    reads++;
    if (!isDown) value.value = rows();
  };
  const listener = collectionUpdater(
    { value, error: signal(undefined), refresh },
    {
      all: async () => rows(),
      one: async (id) => {
        if (isDown) throw new Error("the server doesn't answer");
        return rows().find(([name]) => name === id);
      },
      idOf: ([id]) => id,
      changed: ({ instance }) => instance,
    },
  );
  const change = async (id: string) => {
    listener({ instance: id } as Event);
    await endPause();
  };

  server = { b: "2", c: "1" };
  for (const id of ["a", "b", "c"]) listener({ instance: id } as Event);
  await endPause();
  assert.deepEqual(value.value, [
    ["b", "2"],
    ["c", "1"],
  ]);
  assert.equal(reads, 0);

  isDown = true;
  server = { b: "3", c: "1" };
  await change("b");
  assert.equal(reads, 1);

  isDown = false;
  await change("b");
  assert.deepEqual(
    value.value,
    [
      ["b", "3"],
      ["c", "1"],
    ],
    "the list is frozen after a failed request",
  );
});
