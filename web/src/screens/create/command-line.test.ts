// Checks the requests and the commands of the form. The tests of berth check that each command sends the same request.
import assert from "node:assert/strict";
import { test } from "node:test";
import { cases, templates } from "../../../testdata/commands.json";
import type { Device, Template } from "../../model";
import { commandLine } from "./command-line";
import { allOptions, type Draft, emptyDraft, requestOf, withDefaultGpu } from "./draft";

const noon = Date.parse("2026-12-21T12:00:00.123Z");

for (const { draft: entered, command, request } of cases) {
  test(`form of ${entered.flags.name.trim()}`, () => {
    const draft = { ...emptyDraft("job"), ...entered } as Draft;
    const template = templates[entered.flags.template as keyof typeof templates] as Template;
    assert.deepEqual(requestOf(draft, template, noon), request);
    assert.equal(commandLine(draft, template), command);
  });
}

// A new option of the API needs only a label.
test("each option is in the request and in the command", () => {
  const samples: Record<string, string> = { boolean: "true", seconds: "90s", percent: "25%" };
  for (const { path, flag, type, unit = "", words } of allOptions) {
    const draft: Draft = { ...emptyDraft("job"), flags: { [flag]: words?.[0] ?? samples[unit] ?? samples[type] ?? "2" } };
    const value = path.split(".").reduce<any>((object, name) => object[name], requestOf(draft, undefined, noon));
    assert.ok(value, `${flag}: ${value}`);
    assert.match(commandLine(draft, undefined), new RegExp(`--${flag}[ =]`));
  }
});

test("the form begins with one GPU, unless there is none or a number is chosen", () => {
  const gpus = (flags: Draft["flags"], ofTemplate: number, devices: Partial<Device>[]) =>
    withDefaultGpu({ ...emptyDraft("job"), flags }, { resources: { gpu_count: ofTemplate } } as Template, devices as Device[]).flags.gpus;
  assert.equal(gpus({}, 0, [{}]), "1");
  assert.equal(gpus({ gpus: "" }, 0, [{}]), "");
  assert.deepEqual([gpus({}, 4, [{}]), gpus({}, 0, []), gpus({}, 0, [{ missing: true }])], [undefined, undefined, undefined]);
});
