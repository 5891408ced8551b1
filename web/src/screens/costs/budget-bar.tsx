// A budget as a bar.

/** Shows the spent money in ink and the expected money in grey. Without a limit, the whole bar is the forecast. */
export function BudgetBar({ spent, forecast, limit }: { spent: number; forecast: number; limit: number | null | undefined }) {
  const whole = limit ?? forecast;
  const width = (amount: number) => ({ width: `${amount >= whole ? (amount > 0 || limit === 0 ? 100 : 0) : (100 * amount) / whole}%` });
  return (
    <span class="costs-track" aria-hidden="true">
      <i style={width(forecast)} />
      <i style={width(spent)} />
    </span>
  );
}
