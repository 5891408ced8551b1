// The sidebar section that shows how to call a service.
import { readAccess } from "../../components/connect";
import { CopyLine } from "../../components/copy";
import { Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { useResource } from "../../live";
import type { Instance } from "../../model";

/** Makes a URL absolute. The server returns only a path when it doesn't know its own address. */
const absolute = (url: string) => new URL(url, location.origin).href;

export function CallService({ instance }: { instance: Instance }) {
  const { id, name, models } = instance;
  const access = useResource(() => readAccess(instance, { hide_secrets: true }), [id, name, models?.length]);
  const { url, models_url } = access.value.value?.service ?? {};

  return (
    <Section title="Call this service" class="call-service">
      <Problem of={access} />
      <div class="stack">
        {models_url && <Lines title="OpenAI base URL" texts={[absolute(models_url)]} />}
        {!!models?.length && <Lines title={models.length > 1 ? "Models" : "Model"} texts={models} />}
        {url && <Lines title="URL" texts={[absolute(url)]} />}
        <Lines title="To create an API key" texts={["berth key create --services-only"]} />
      </div>
    </Section>
  );
}

const Lines = ({ title, texts }: { title: string; texts: string[] }) => (
  <div role="group" aria-label={title}>
    <small>{title}</small>
    {texts.map((text) => (
      <CopyLine key={text} text={text} />
    ))}
  </div>
);
