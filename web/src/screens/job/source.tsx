// What a job runs: the command, the image and the code.
import type { ComponentChildren } from "preact";
import { Skeleton, Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { bytes } from "../../format";
import type { Instance } from "../../model";
import { linesOf } from "./command";
import { useSource } from "./data";

/** before and after are further rows of the list of facts. */
export function WhatRuns({ job, before, after }: { job: Instance; before?: ComponentChildren; after?: ComponentChildren }) {
  const resource = useSource(job);
  const source = resource.value.value;
  const command = [...(source?.entrypoint ?? []), ...(source?.command ?? [])];
  const values = Object.entries(job.values ?? {}); // of a task of an array
  return (
    <Section title="Configuration" class="what-runs">
      <Problem of={resource} />
      {command.length > 0 && (
        <pre class="code" tabIndex={0}>
          {linesOf(command)}
        </pre>
      )}
      <dl class="facts">
        {before}
        {values.length > 0 && <dt>Parameters</dt>}
        {values.length > 0 && <dd>{values.map(([name, value]) => `${name}=${value}`).join(", ")}</dd>}
        <dt>Image</dt>
        <dd class="mono">{source?.image.replace(/^docker\.io\/(library\/)?/, "") ?? <Skeleton width={140} />}</dd>
        {source?.code && (
          <>
            <dt>Code</dt>
            <dd>{source.code.id ? `Uploaded (${bytes(source.code.size_bytes)})` : "Uploaded by the previous owner"}</dd>
          </>
        )}
        {after}
      </dl>
    </Section>
  );
}
