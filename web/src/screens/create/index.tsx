// The screen that creates an instance or a job. The URL selects the kind and the template.
//
// What the user enters is kept in a draft, as text keyed by CLI flag (see draft.ts). The inputs on the left edit the
// draft. The summary beside them previews the start time and price, and shows the equivalent CLI command.
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useLayoutEffect } from "preact/hooks";
import { api, ApiError, bodyOf, listAll } from "../../api";
import { Segments } from "../../components/controls";
import { Command } from "../../components/copy";
import { HelpLink } from "../../components/help-link";
import { Failure, Skeleton, Problem } from "../../components/placeholders";
import { Head } from "../../components/sections";
import { useDevices } from "../../data";
import { span } from "../../format";
import { eventsOf, useResource } from "../../live";
import { homeWorkspace, me, openWorkspaces } from "../../me";
import type { Template } from "../../model";
import { navigate, query, setQuery } from "../../router";
import { session } from "../../session";
import { CodeField, useCode } from "./code-field";
import { commandLine } from "./command-line";
import {
  type Draft,
  hasCommandVariable,
  isComplete,
  requestOf,
  sweepOf,
  sweepVariable,
  unusedParameters,
  variablesOf,
  withDefaultGpu,
} from "./draft";
import { Extras, Variable } from "./extras";
import { defaultImageOf, Image } from "./image";
import { Choice, type FormProps, Lines, Text } from "./input";
import { Answer, Outlook, usePlacement } from "./preview";
import { Resources } from "./resources";
import { forget, useDraft, useSaved } from "./saved-draft";
import { Templates } from "./templates";

export function Create() {
  const kind = query("kind") === "job" ? "job" : "interactive";
  return <Form key={kind} kind={kind} />;
}

const listTemplates = () => listAll<Template>((page) => api.GET("/berth/v1/templates", { params: { query: page } }));

function Form({ kind }: { kind: Draft["kind"] }) {
  const templates = useResource(listTemplates, [], { changedBy: eventsOf("template.") });
  const draft = useDraft(kind);
  const error = useSignal<ApiError | undefined>(undefined);
  const isBusy = useSignal(false);

  const templatesOfKind = (templates.value.value ?? []).filter((template) => template.kind === kind);
  const template =
    templatesOfKind.find(({ name }) => name === draft.value.flags.template) ??
    templatesOfKind.find(({ name }) => name === defaultTemplate[kind]) ??
    templatesOfKind[0];

  // Fill in the preselected template and workspace, and save the result in case the page is reloaded.
  const { flags, variables } = draft.value;
  const draftToSave = {
    kind,
    flags: { ...flags, template: template?.name ?? "", workspace: flags.workspace || preselectedWorkspace() },
    variables,
  };
  useSaved(draftToSave, template);

  // entered is the draft that the form shows and submits, with a default GPU count filled in. That default depends on
  // the cluster's devices, so the form can't be submitted until they have loaded.
  const devices = useDevices();
  const entered = withDefaultGpu(draftToSave, template, devices.value.value ?? []);
  const isLoaded = !!template && !!(devices.value.value ?? devices.error.value);

  const form: FormProps = {
    draft: entered,
    template,
    set: (changedFlags, changedVariables) => {
      draft.value = {
        kind,
        flags: { ...draft.value.flags, ...changedFlags },
        variables: { ...draft.value.variables, ...changedVariables },
      };
      error.value = undefined;
    },
    problem: (...paths) => {
      for (const [field, message] of Object.entries(error.value?.fields ?? {})) {
        if (paths.some((path) => field.startsWith(path))) return message;
      }
      return undefined;
    },
  };
  const code = useCode(entered, form.set);

  // Uploaded code needs an image to run in. The form suggests the notebook template's image, because it has Python.
  const notebook = templates.value.value?.find(({ name }) => name === defaultTemplate.interactive);

  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    isBusy.value = true;
    error.value = undefined;

    try {
      const body = { ...requestOf(entered, template, Date.now()), ...(await code.upload()) };
      const { id } = await bodyOf(api.POST("/berth/v1/instances", { body }));
      forget(kind); // discard the saved draft
      navigate(`${kind === "job" ? "jobs" : "instances"}/${id}`, { replace: true });
    } catch (cause) {
      if (!(cause instanceof ApiError)) throw cause;
      error.value = cause;

      // Focus the first invalid input, once the error has been rendered.
      requestAnimationFrame(() => document.querySelector<HTMLElement>("[aria-invalid=true]")?.focus());
    } finally {
      isBusy.value = false;
    }
  };

  const placement = usePlacement(entered, template);
  const previewPlaceholder = isComplete(entered, template) ? (
    <Skeleton width={200} height={24} />
  ) : (
    <p class="soft">Complete the form to see the start time and price.</p>
  );
  const isReadOnly = session.value?.read_only;
  const sentence = isReadOnly ? (
    "You can't start runs with a read-only key."
  ) : (
    <Outlook kind={kind} answer={placement.answer} />
  );

  return (
    <>
      <Head title="New run" sentence={sentence}>
        <Segments
          label="Run type"
          options={kinds}
          value={kind}
          onChange={(next) => setQuery({ kind: next === "job" ? next : "", template: "" })}
        />
      </Head>
      <form class="create" onSubmit={submit}>
        <div class="inputs">
          <Problem of={templates} />
          <Templates {...form} templates={templatesOfKind} />
          <Basics form={form}>
            {kind === "job" && <CodeField form={form} code={code} defaultImage={defaultImageOf(notebook)} />}
          </Basics>
          <Resources {...form} devices={devices.value.value ?? []} />
          <Extras {...form} />
        </div>
        <aside aria-label="Summary">
          <h2>Summary</h2>
          <div aria-live="polite">
            {placement.answer ? <Answer answer={placement.answer} /> : !placement.error && previewPlaceholder}
          </div>
          {unusedParameters(entered).map((name) => (
            <p key={name} class="warn">
              The command doesn't use <code>{`{${name}}`}</code>, so tasks will repeat the same work unless they
              read <code>${sweepVariable(name)}</code>.
            </p>
          ))}
          {!isReadOnly && <Failure error={error.value ?? placement.error} />}
          <button class="primary" disabled={isBusy.value || !isLoaded || isReadOnly} aria-busy={isBusy.value}>
            {submitLabel(entered)}
          </button>
          <small>CLI equivalent:</small>
          <Command text={commandLine(entered, template)} />
        </aside>
      </form>
    </>
  );
}

/** Returns the submit button's text. A sweep runs one job for each combination of parameter values. */
function submitLabel(draft: Draft): string {
  if (draft.kind !== "job") return "Create instance";
  return sweepOf(draft).length ? "Submit sweep" : "Submit job";
}

const kinds = [
  ["interactive", "Notebook or shell"],
  ["job", "Job"],
] as const;

/** Returns the slug of the workspace to preselect, or an empty string if the user has only the default workspace. */
function preselectedWorkspace(): string {
  const workspaces = openWorkspaces();
  const home = homeWorkspace();
  if (!home) return "";

  // implicit_workspace is set if the server can choose the workspace when a request doesn't specify one.
  const hasOnlyDefault = home.default && me.value?.implicit_workspace && workspaces.length === 1;
  return hasOnlyDefault ? "" : home.slug;
}

const defaultTemplate = { interactive: "jupyter-notebook", job: "job" };

/** The choices for time limits, as pairs of flag value and label. */
const durations: [string, string][] = [
  ["1h", "1 hour"],
  ["4h", "4 hours"],
  ["8h", "8 hours"],
  ["24h", "1 day"],
  ["3d", "3 days"],
  ["7d", "7 days"],
  ["30d", "30 days"],
];

const durationsUpToOneDay = durations.slice(0, 4);

/** The main inputs: name, workspace, time limits, image, command and the template's required variables. */
function Basics({ form, children }: { form: FormProps; children: ComponentChildren }) {
  const { template, draft } = form;
  const workspaces = openWorkspaces();
  const isJob = draft.kind === "job";

  // Focus the name input, because a letter typed outside an input is a shortcut that opens another screen. Skip this
  // on phones, which have no shortcuts and would cover the form with their keyboard.
  useLayoutEffect(() => {
    const isTouchScreen = matchMedia("(pointer: coarse)").matches;
    if (isTouchScreen) return;
    document.querySelector<HTMLElement>('input[name="name"]')?.focus({ preventScroll: true });
  }, []);

  const limitSeconds = template?.max_duration_seconds;
  const defaultLimit = limitSeconds ? span(limitSeconds * 1000) : "None";

  return (
    <fieldset>
      <Text
        form={form}
        name="name"
        label="Name"
        required
        placeholder={isJob ? "train" : "nb"}
        hint="Lowercase letters, digits, and hyphens"
      />
      {workspaces.length > 1 && (
        <Choice
          form={form}
          name="workspace"
          label="Workspace"
          hint="Determines which team's limits and budget apply"
          options={workspaces.map(({ slug }) => [slug, slug])}
        />
      )}
      {isJob ? (
        <Choice form={form} name="max-duration" label="Time limit" options={[["", defaultLimit], ...durations]} />
      ) : (
        <Choice
          form={form}
          name="lifetime"
          label="Delete after"
          path={["to_be_deleted_at"]}
          options={[["", "Never"], ...durations]}
        />
      )}
      {!isJob && (
        <Choice
          form={form}
          name="idle-timeout"
          label="Stop when idle for"
          path={["idle_timeout_seconds"]}
          hint={<>Your files are kept. <HelpLink to="users/time-limits#idle-timeout" /></>}
          options={[["", "Workspace default"], ...durationsUpToOneDay, ["0s", "Never stop"]]}
        />
      )}
      {children}
      <Image {...form} />
      {isJob && (
        <div class="wide">
          <Lines
            form={form}
            name="command"
            label="Command"
            path={["command", "template.variables.command"]}
            required={hasCommandVariable(template) && (!draft.flags.image || !!draft.flags.code)}
            placeholder="python train.py --epochs 3"
          />
        </div>
      )}
      {isJob && (
        <div class="wide">
          <Lines
            form={form}
            name="sweep"
            label="Sweep"
            path={["job_array"]}
            rows={2}
            placeholder={"lr = 0.1, 0.01\nseed = 1..3"}
            hint={
              <>
                Optional. One parameter per line. Each combination runs as its own job. Use {"{lr}"} in the command to
                insert the value.{" "}
                <HelpLink to="users/sweeps" />
              </>
            }
          />
        </div>
      )}
      {variablesOf(template)
        .filter(({ required }) => required)
        .map((variable) => (
          <Variable key={variable.name} form={form} variable={variable} />
        ))}
    </fieldset>
  );
}
