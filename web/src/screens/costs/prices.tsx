// Shows and edits the prices of GPUs, CPUs and memory.
import { useSignal } from "@preact/signals";
import { api, ApiError, bodyOf } from "../../api";
import { quote } from "../../commands";
import { Action, Dialog, Field } from "../../components/controls";
import { CopyLine } from "../../components/copy";
import { Problem } from "../../components/placeholders";
import { Section } from "../../components/sections";
import { useNodes } from "../../data";
import { exactMoney, listOf } from "../../format";
import { eventsOf, useResource } from "../../live";
import { canManageCluster } from "../../me";
import type { Price } from "../../model";
import { amountText, parseAmount } from "./amount";

export function Prices() {
  const prices = useResource(() => bodyOf(api.GET("/berth/v1/prices")), [], { changedBy: eventsOf("price.") });

  // The price that the dialog is editing, or undefined if the dialog is closed.
  const edited = useSignal<Partial<Price> | undefined>(undefined);
  const edit = (price: Partial<Price> | undefined) => {
    edited.value = price;
  };

  const canEdit = canManageCluster();
  const { items, unpriced_gpu_types: unpriced } = prices.value.value ?? {};
  const hasPrices = !!items?.length;

  const addButton = canEdit && (
    <button type="button" class="small" onClick={() => edit({ resource: "gpu" })}>
      Add price
    </button>
  );

  return (
    <Section title="Prices" end={addButton} class="costs-prices">
      <Problem of={prices} />
      {items?.length === 0 && <p class="empty">No prices set. Runs are free and budgets have no effect.</p>}
      {hasPrices && !!unpriced?.length && (
        <p class="warn">No price set for {listOf(unpriced)}. Runs subject to a budget can't use these GPUs.</p>
      )}
      {hasPrices && <PriceTable prices={items as Price[]} onEdit={canEdit ? edit : undefined} />}
      {edited.value && <PriceDialog price={edited.value} onClose={() => edit(undefined)} refresh={prices.refresh} />}
    </Section>
  );
}

const titles: Record<Price["resource"], string> = { gpu: "GPU", cpu: "CPU", memory: "Memory (per GiB)" };

function titleOf({ resource, gpu_type }: Price): string {
  const type = gpu_type === "*" ? "(all other types)" : gpu_type;
  return [titles[resource], type].filter(Boolean).join(" ");
}

function PriceTable({ prices, onEdit }: { prices: Price[]; onEdit?: (price: Price) => void }) {
  return (
    <table aria-label="Prices">
      <tbody>
        {prices.map((price) => {
          const title = titleOf(price);
          return (
            <tr key={`${title} ${price.node}`}>
              <td class="text">
                {title}
                {price.node && <OnNode id={price.node} />}
              </td>
              <td class="right">{exactMoney(price.amount_micro_usd_per_hour)}/h</td>
              {onEdit && (
                <td class="right">
                  <button
                    type="button"
                    class="small"
                    aria-label={`Edit price for ${title}`}
                    onClick={() => onEdit(price)}
                  >
                    Edit
                  </button>
                </td>
              )}
            </tr>
          );
        })}
      </tbody>
    </table>
  );
}

/** Names the node that a price applies to. */
function OnNode({ id }: { id: string }) {
  const nodes = useNodes();
  const node = nodes.value.value?.find((candidate) => candidate.id === id);
  return <> on {node?.name ?? id}</>;
}

interface PriceDialogProps {
  /** An existing price, or the initial values for a new one. */
  price: Partial<Price>;
  onClose: () => void;
  refresh: () => Promise<void>;
}

function PriceDialog({ price, onClose, refresh }: PriceDialogProps) {
  const isNew = price.amount_micro_usd_per_hour === undefined;
  const resource = useSignal(price.resource ?? "gpu");
  const type = useSignal(price.gpu_type ?? "");
  const amount = useSignal(amountText(price.amount_micro_usd_per_hour));

  const done = async () => {
    await refresh();
    onClose();
  };

  const save = async () => {
    const micro = parseAmount(amount.value);
    if (micro === undefined) throw new ApiError("Enter a price in USD, e.g. 2.50", "invalid");

    const body = {
      resource: resource.value,
      gpu_type: resource.value === "gpu" ? type.value.trim() : undefined,
      node: price.node,
      amount_micro_usd_per_hour: micro,
    };
    await bodyOf(api.PUT("/berth/v1/prices", { body }));
    await done();
  };

  const remove = async () => {
    const query = { resource: resource.value, gpu_type: price.gpu_type, node: price.node };
    await bodyOf(api.DELETE("/berth/v1/prices", { params: { query } }));
    await done();
  };

  // Build the equivalent command, with example values for the inputs that are still empty.
  const resourceArgs = resource.value === "gpu" ? `gpu ${quote(type.value.trim() || "a100")}` : resource.value;
  const amountArg = quote(amount.value.trim() || "2.50");
  const nodeFlag = price.node ? ` --node ${quote(price.node)}` : "";
  const command = `berth admin price set ${resourceArgs} ${amountArg}${nodeFlag}`;

  return (
    <Dialog title={isNew ? "Add price" : "Edit price"} onClose={onClose}>
      <div class="content">
        {isNew && (
          <Field label="Resource">
            <select
              value={resource}
              onChange={(event) => (resource.value = event.currentTarget.value as Price["resource"])}
            >
              {Object.entries(titles).map(([name, title]) => (
                <option key={name} value={name}>
                  {title}
                </option>
              ))}
            </select>
          </Field>
        )}
        {resource.value === "gpu" && (
          <Field label="GPU type" hint="For example, a100 or RTX 4090. Use * for all other types.">
            <input value={type} disabled={!isNew} onInput={(event) => (type.value = event.currentTarget.value)} />
          </Field>
        )}
        <Field label="Hourly price (USD)" hint="Applies to new runs. Active runs keep their current price.">
          <input inputMode="decimal" value={amount} onInput={(event) => (amount.value = event.currentTarget.value)} />
        </Field>
        <footer>
          <CopyLine text={command} />
          {!isNew && (
            <Action kind="danger" run={remove}>
              Remove
            </Action>
          )}
          <Action kind="primary" run={save}>
            Save
          </Action>
        </footer>
      </div>
    </Dialog>
  );
}
