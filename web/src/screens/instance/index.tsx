// The screen for one instance or job: a headline, key figures, a chart of its run, and the tabs.
import { useSignal } from "@preact/signals";
import { api, bodyOf } from "../../api";
import { addressOf } from "../../components/connect";
import { Lifecycle } from "../../components/lifecycle";
import { Skeleton, Problem } from "../../components/placeholders";
import { filesAfterDeletion } from "../../components/retention";
import { Head } from "../../components/sections";
import { isPart, standsFor } from "../../gangs";
import { useResource } from "../../live";
import { canChange, canReadResults, me } from "../../me";
import type { Instance } from "../../model";
import type { Resource } from "../../resource";
import { path, query } from "../../router";
import { AgainButton } from "../job/again";
import { useShownContainer } from "../job/gang";
import { JobResults } from "../job/results";
import { Sweep } from "../sweep";
import { Aside } from "./aside";
import { isNotebook, useDetails } from "./details";
import { Figures } from "./figures";
import { StateBadge, Headline } from "./headline";
import { Remarks } from "./remarks";
import { RunChart } from "./run-chart";
import { Share } from "./share";
import { Tabs } from "./tabs";

/** Returns the title and path of the breadcrumb that leads back to the list. */
const crumbOf = (isJob: boolean) => (isJob ? (["Jobs", "jobs"] as const) : (["Instances", "instances"] as const));

/** Shows an instance. The id can also be a name, if the URL has a workspace parameter. */
export function InstanceScreen({ id }: { id: string }) {
  const workspace = query("workspace") || undefined;
  const read = async () => {
    const params = { path: { id }, query: { workspace } };
    return (await bodyOf(api.GET("/berth/v1/instances/{id}", { params }))) as Instance;
  };
  const resource: Resource<Instance> = useResource(read, [id, workspace], {
    // Reload when an event concerns this instance, one of the jobs it's made of, or any node.
    changedBy: ({ type, instance, job }) => {
      const shown = resource.value.value;
      const isShown = (changed: string | undefined) => (shown ? standsFor(shown, changed) : changed === id);
      return type.startsWith("node.") || isShown(instance) || isShown(job);
    },
    polls: true, // costs change without an event
  });

  const instance = resource.value.value;
  const isJob = instance ? instance.kind === "job" : path.value[0] === "jobs";
  const crumb = crumbOf(isJob);

  // If the instance disappears while it's on screen, its last loaded value is still available.
  if (resource.error.value?.code === "not_found") {
    if (!instance) {
      return (
        <Head
          crumb={crumb}
          title="Not found"
          sentence="This instance was deleted or transferred, or you don't have access to its workspace."
        />
      );
    }
    return (
      <Head
        crumb={crumb}
        title={instance.name}
        sentence={`${instance.name} was deleted or transferred. ${filesAfterDeletion(instance)}`}
      />
    );
  }

  // A job array, which is a set of similar jobs, has a screen of its own.
  if (instance?.job_array && me.value) return <Sweep key={instance.id} array={instance} resource={resource} />;
  if (instance && me.value) return <Loaded instance={instance} resource={resource} />;

  const hasFailed = !!resource.error.value;
  return (
    <>
      <Head
        crumb={crumb}
        title={hasFailed ? "Couldn't load this instance" : <Skeleton width={160} />}
        sentence={!hasFailed && <Skeleton width={520} />}
      />
      <div class="life">{hasFailed ? <Problem of={resource} /> : <Skeleton width="100%" height={196} />}</div>
    </>
  );
}

/** The screen's contents once the instance has loaded. */
function Loaded({ instance, resource }: { instance: Instance; resource: Resource<Instance> }) {
  const details = useDetails(instance);

  // The tabs show a single container. For a gang (a group of jobs that run together), that's one of its jobs.
  const container = useShownContainer(instance);
  const isSharing = useSignal(false);
  const webEndpoint = details.endpoints.find(addressOf);

  // The Share button is rendered twice: in the header on wide screens, and in the menu on phones.
  const canShare = canChange(instance) && !isPart(instance) && !instance.deleted_at;
  const shareButton = (className: string, closeMenu?: () => void) => {
    if (!canShare) return false;

    const openDialog = () => {
      closeMenu?.();
      isSharing.value = true;
    };
    return (
      <button type="button" class={className} onClick={openDialog}>
        Share
      </button>
    );
  };

  // Until a job starts, its estimated start and price matter more than its results.
  const showsResultsFirst = instance.kind === "job" && !!instance.latest_run?.started_at;
  const costAndTime = (
    <section class="life" aria-label="Cost and time">
      <Figures instance={instance} details={details} />
      <RunChart instance={instance} details={details} />
      {details.failed && <Problem of={details.failed} />}
    </section>
  );

  return (
    <>
      <Head
        crumb={crumbOf(instance.kind === "job")}
        title={instance.name}
        state={<StateBadge instance={instance} details={details} />}
        sentence={<Headline instance={instance} details={details} onChange={resource.refresh} />}
      >
        {webEndpoint && (
          <a class="button primary" href={addressOf(webEndpoint)} target="_blank" rel="noreferrer">
            Open {isNotebook(instance) ? "notebook" : "web app"}
          </a>
        )}
        <AgainButton job={instance} kind={webEndpoint || instance.remedy ? undefined : "primary"} />
        {shareButton("hide")}
        <Lifecycle instance={instance} onChange={resource.refresh} extra={(close) => shareButton("on-phones", close)} />
      </Head>
      <Problem of={resource} />
      <Remarks instance={instance} queue={details.queue} onChange={resource.refresh} />
      {!showsResultsFirst && costAndTime}
      <div class={showsResultsFirst ? "split results-first" : "split"}>
        <div>
          {instance.kind === "job" && canReadResults(instance) && <JobResults key={instance.id} job={instance} />}
          {container && container !== instance && (
            <p class="small soft block">The tabs below show {container.name} only.</p>
          )}
          {container && <Tabs instance={container} />}
        </div>
        <Aside instance={instance} details={details} />
      </div>
      {showsResultsFirst && costAndTime}
      {isSharing.value && (
        <Share
          instance={instance}
          details={details}
          onChange={resource.refresh}
          onClose={() => (isSharing.value = false)}
        />
      )}
    </>
  );
}
