// What an instance has used during the last hour.
import { api, bodyOf } from "../../api";
import { Card, Empty, Failure } from "../../components/basics";
import { Plot, type Series } from "../../components/plot";
import { resourcesInUse } from "../../components/status";
import { bytes, cores, percent } from "../../format";
import { useResource } from "../../live";
import type { ReadingHistory } from "../../model";
import type { TabProps } from "./tab";

export function Metrics({ instance }: TabProps) {
  const readings = useResource(
    async () => (await bodyOf(api.GET("/berth/v1/instances/{id}/readings", { params: { path: { id: instance.id } } }))) as ReadingHistory,
    [instance.id, instance.run],
    { polls: true },
  );
  const hour = readings.value.value;
  if (!hour) return <Failure error={readings.error.value} />;
  if (!hour.times.length) return <Empty>{instance.status === "RUNNING" ? "The first values arrive in a few seconds." : `${instance.name} isn't running. Values appear here while an instance runs.`}</Empty>;
  const { times, values } = hour;
  const gpus = hour.gpus ?? [];
  const ofGpus = (name: string): Series[] => gpus.flatMap((gpu, at) => named(`GPU ${at}`, gpu.values?.[name]));
  return (
    <>
      <Failure error={readings.error.value} />
      <div class="measurements">
        <Quantity title="GPU utilization" times={times} series={ofGpus("utilization")} format={percent} max={1} />
        <Quantity title="GPU memory" times={times} series={ofGpus("memory_used")} format={bytes} max={largest(gpus[0]?.values?.memory_total)} isBinary />
        <Quantity title="CPU cores in use" times={times} series={named("CPU", values.cpu)} format={(count) => cores(count && count * 1000)} max={(resourcesInUse(instance).cpu_milli ?? 0) / 1000} />
        <Quantity title="Memory" times={times} series={[...named("Used", values.memory_used), ...named("Limit", values.memory_limit)]} format={bytes} isBinary />
      </div>
    </>
  );
}

const named = (label: string, values: (number | null)[] | null | undefined): Series[] => (values ? [{ label, values }] : []);

const largest = (values: (number | null)[] | null | undefined) => values?.reduce<number | undefined>((most, value) => (value === null ? most : Math.max(most ?? 0, value)), undefined);

interface QuantityProps {
  title: string;
  times: number[];
  series: Series[];
  format: (value: number | null | undefined) => string;
  max?: number;
  isBinary?: boolean;
}

/** A plot in a card. A quantity that was never measured has none. */
function Quantity({ title, ...plot }: QuantityProps) {
  if (!plot.series.length) return null;
  return (
    <Card title={title}>
      <Plot label={title} {...plot} />
    </Card>
  );
}
