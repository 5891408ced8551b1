// Shows what a job runs: its command, image and code.
import type { ComponentChildren } from "preact";
import { Copy } from "../../components/copy";
import { Skeleton, Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { bytes } from "../../format";
import type { Instance } from "../../model";
import { instanceHref } from "../../router";
import { linesOf } from "./command";
import { useSource } from "./data";

interface WhatRunsProps {
  job: Instance;
  /** Extra rows for the start of the list. */
  before?: ComponentChildren;
  /** Extra rows for the end of the list. */
  after?: ComponentChildren;
}

export function WhatRuns({ job, before, after }: WhatRunsProps) {
  const resource = useSource(job);
  const source = resource.value.value;
  const command = [...(source?.entrypoint ?? []), ...(source?.command ?? [])];
  const shortImage = source?.image.replace(/^docker\.io\/(library\/)?/, "");

  // A job has parameter values only if it's one of the jobs in an array, such as a parameter sweep.
  const values = Object.entries(job.values ?? {});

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
        <dd class="mono">{shortImage ?? <Skeleton width={140} />}</dd>
        <Provenance of={source} />
        {source?.code && (
          <>
            <dt>Code</dt>
            <dd>{source.code.id ? `Uploaded (${bytes(source.code.size_bytes)})` : "Uploaded by the previous owner"}</dd>
          </>
        )}
        {job.parent && <dt>Submitted from</dt>}
        {job.parent && (
          <dd>
            {job.parent_name ? (
              <a href={instanceHref({ id: job.parent, kind: "interactive" })}>{job.parent_name}</a>
            ) : (
              "a deleted instance"
            )}
          </dd>
        )}
        {job.local_folder?.path && <dt>Directory</dt>}
        {job.local_folder?.path && <dd>{job.local_folder.path}</dd>}
        {after}
      </dl>
    </Section>
  );
}

/**
 * The rows that identify the exact image and code. Set canSync if the code can change after the instance is created,
 * so that the titles say "at creation".
 */
export function Provenance({
  of,
  canSync,
}: {
  of?: { image_digest?: string; provenance?: Instance["provenance"] };
  canSync?: boolean;
}) {
  const code = of?.provenance;
  return (
    <>
      <Hash title="Image digest" hash={of?.image_digest} />
      <Hash title={canSync ? "Commit at creation" : "Commit"} hash={code?.commit}>
        {code?.branch && <div>on {code.branch}</div>}
        {code?.dirty && <div class="warn">with uncommitted changes</div>}
      </Hash>
      <Hash title={canSync ? "Upload at creation" : "Upload"} hash={code?.upload_digest} />
    </>
  );
}

/** A row that shows an abbreviated hash, and copies the full hash when clicked. It's hidden if there is no hash. */
const Hash = ({ title, hash, children }: { title: string; hash?: string; children?: ComponentChildren }) =>
  hash ? (
    <>
      <dt>{title}</dt>
      <dd>
        <Copy text={hash} label={hash.replace(/^\w+:/, "").slice(0, 12)} />
        {children}
      </dd>
    </>
  ) : null;
