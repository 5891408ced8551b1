// The Metrics tab, which plots an instance's resource usage over the last hour.
import { api, bodyOf } from "../../api";
import { Empty, Problem } from "../../components/placeholders";
import { Plot, type Series } from "../../components/plot";
import { Section } from "../../components/sections";
import { bytes, cores, percent } from "../../format";
import { useResource } from "../../live";
import type { Instance, MetricsHistory } from "../../model";
import type { TabProps } from "./tab";

/** A series of samples, with null wherever a sample is missing. */
type Values = (number | null)[] | null | undefined;

async function readUtilization(id: string) {
  const request = api.GET("/berth/v1/instances/{id}/utilization", { params: { path: { id } } });
  return (await bodyOf(request)) as MetricsHistory;
}

/** Loads the last hour of samples and keeps them up to date. There are none while the instance has no container. */
export const useMetrics = ({ id, run, status }: Instance) =>
  useResource(() => readUtilization(id), [id, run, status], { polls: status === "RUNNING" });

export function Metrics({ instance }: TabProps) {
  const samples = useMetrics(instance);
  const history = samples.value.value;
  if (!history) return <Problem of={samples} />;
  if (!history.times.length) {
    return (
      <Empty>
        {instance.status === "RUNNING"
          ? "Collecting metrics…"
          : `Metrics are available while ${instance.name} is running.`}
      </Empty>
    );
  }

  const { times, values } = history;
  const gpus = history.gpus ?? [];
  const seriesOf = (label: string, values: Values): Series[] => {
    if (!values) return [];
    return [{ label, values, user: instance.owner }];
  };
  const gpuSeries = (name: string): Series[] =>
    gpus.flatMap((gpu, index) => {
      const label = gpus.length > 1 ? `cuda:${index}` : "GPU";
      return seriesOf(label, gpu.values?.[name]);
    });

  return (
    <>
      <Problem of={samples} />
      <div class="measurements">
        <Quantity title="GPU utilization" times={times} series={gpuSeries("utilization")} format={percent} max={1} />
        <Quantity
          title="GPU memory"
          times={times}
          series={gpuSeries("memory_used")}
          format={bytes}
          max={largest(gpus[0]?.values?.memory_total)}
          isBinary
        />
        <Quantity
          title="CPU usage"
          times={times}
          series={seriesOf("CPU", values.cpu)}
          format={(count) => cores(count && count * 1000)}
          max={(instance.latest_run?.resources.cpu_milli ?? 0) / 1000}
        />
        <Quantity
          title="Memory"
          times={times}
          series={seriesOf("Used", values.memory_used)}
          format={bytes}
          max={largest(values.memory_limit)}
          isBinary
        />
      </div>
    </>
  );
}

/** Returns the largest value, or undefined if there are none. */
function largest(values: Values): number | undefined {
  let max: number | undefined;
  for (const value of values ?? []) {
    if (value !== null) max = Math.max(max ?? 0, value);
  }
  return max;
}

interface QuantityProps {
  title: string;
  times: number[];
  series: Series[];
  format: (value: number | null | undefined) => string;
  max?: number;
  /** Whether to put the y-axis ticks at powers of two, for sizes in bytes. */
  isBinary?: boolean;
}

/** A plot with a title. It's hidden if the quantity was never measured. */
function Quantity({ title, ...plot }: QuantityProps) {
  if (!plot.series.length) return null;
  return (
    <Section title={title}>
      <Plot label={title} {...plot} />
    </Section>
  );
}
