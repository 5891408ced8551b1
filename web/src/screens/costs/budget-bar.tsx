// A progress bar for a budget.

interface BudgetBarProps {
  spent: number;
  forecast: number;
  limit: number | null | undefined;
}

/** Draws the amount spent on top of the forecast. The full width is the limit, or the forecast if there's no limit. */
export function BudgetBar({ spent, forecast, limit }: BudgetBarProps) {
  const whole = limit ?? forecast;

  const percentOf = (amount: number) => {
    if (amount < whole) return (100 * amount) / whole;

    // A limit of zero is always used up, but with no limit and no spending the bar stays empty.
    const full = amount > 0 || limit === 0;
    return full ? 100 : 0;
  };
  const width = (amount: number) => ({ width: `${percentOf(amount)}%` });

  return (
    <span class="costs-track" aria-hidden="true">
      <i style={width(forecast)} />
      <i style={width(spent)} />
    </span>
  );
}
