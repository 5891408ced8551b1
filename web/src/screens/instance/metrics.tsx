// What an instance has used during the last hour.
import { api, bodyOf } from "../../api";
import { Empty, Problem } from "../../components/placeholders";
import { Plot, type Series } from "../../components/plot";
import { Section } from "../../components/sections";
import { bytes, cores, percent } from "../../format";
import { useResource } from "../../live";
import type { Instance, MetricsHistory } from "../../model";
import type { TabProps } from "./tab";

/** Keeps the measurements of the last hour up to date. They have no times while the instance has no container. */
export const useMetrics = ({ id, run, status }: Instance) =>
  useResource(async () => (await bodyOf(api.GET("/berth/v1/instances/{id}/utilization", { params: { path: { id } } }))) as MetricsHistory, [id, run, status], {
    polls: status === "RUNNING",
  });

export function Metrics({ instance }: TabProps) {
  const samples = useMetrics(instance);
  const hour = samples.value.value;
  if (!hour) return <Problem of={samples} />;
  if (!hour.times.length)
    return (
      <Empty>
        {instance.status === "RUNNING"
          ? "Collecting metrics…"
          : `Metrics are available while ${instance.name} is running.`}
      </Empty>
    );
  const { times, values } = hour;
  const gpus = hour.gpus ?? [];
  const named = (label: string, values: (number | null)[] | null | undefined): Series[] => (values ? [{ label, values, user: instance.owner }] : []);
  const ofGpus = (name: string): Series[] => gpus.flatMap((gpu, at) => named(gpus.length > 1 ? `cuda:${at}` : "GPU", gpu.values?.[name]));
  return (
    <>
      <Problem of={samples} />
      <div class="measurements">
        <Quantity title="GPU utilization" times={times} series={ofGpus("utilization")} format={percent} max={1} />
        <Quantity title="GPU memory" times={times} series={ofGpus("memory_used")} format={bytes} max={largest(gpus[0]?.values?.memory_total)} isBinary />
        <Quantity
          title="CPU usage"
          times={times}
          series={named("CPU", values.cpu)}
          format={(count) => cores(count && count * 1000)}
          max={(instance.latest_run?.resources.cpu_milli ?? 0) / 1000}
        />
        <Quantity title="Memory" times={times} series={named("Used", values.memory_used)} format={bytes} max={largest(values.memory_limit)} isBinary />
      </div>
    </>
  );
}

const largest = (values: (number | null)[] | null | undefined) =>
  values?.reduce<number | undefined>((most, value) => (value === null ? most : Math.max(most ?? 0, value)), undefined);

interface QuantityProps {
  title: string;
  times: number[];
  series: Series[];
  format: (value: number | null | undefined) => string;
  max?: number;
  isBinary?: boolean;
}

/** A plot with a title. A quantity that was never measured has none. */
function Quantity({ title, ...plot }: QuantityProps) {
  if (!plot.series.length) return null;
  return (
    <Section title={title}>
      <Plot label={title} {...plot} />
    </Section>
  );
}
